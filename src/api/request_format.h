// The flags of an encoded request, and the numbers of its operations (docs/formats/commands.md).
#pragma once

#include <cstdint>

namespace flux::api::request_format {

inline constexpr uint8_t kAllOrNothing = 1;
inline constexpr uint8_t kHasSession = 2;
inline constexpr uint8_t kHasKeyspace = 4;  // not the default one
inline constexpr uint8_t kHasOrigin = 8;
inline constexpr uint8_t kOriginIsBlind = 16;  // it does not see the log
inline constexpr uint8_t kHasBranches = 32;
inline constexpr uint8_t kHasTrace = 64;
inline constexpr uint8_t kHasScripts = 128;

// Stored in logs: never change or reuse a number. 11 is not used.
enum class Op : uint8_t {
  kPut = 1,
  kDelete = 2,
  kIncrement = 3,
  kIncrementFloat = 4,
  kAppend = 5,
  kSetRange = 6,
  kSetExpiry = 7,
  kCopy = 8,
  kDeleteAll = 9,
  kExpireDue = 10,
  kOpenSession = 12,
  kCloseSession = 13,
  kControl = 14,
  kShardChange = 15,
  kDeleteRange = 16,
  kOpenSessionOfKey = 17,
  kCompare = 18,
  kLook = 19,
  kHashPut = 20,
  kHashDelete = 21,
  kHashIncrement = 22,
  kSetBits = 23,
  kCombineBits = 24,
  kRestore = 25,
  kCompareAndSkip = 30,
  kScript = 31,
  kKillScript = 32,
  kEffects = 33,
  kCompareSince = 34,
  kLoad = 35,
  kRun = 36,
  kOperation = 37,
  kTxnStep = 38,
  kUseKeyspace = 39,
  kOffer = 40,
  kMixedRun = 41,
  kLink = 42,
  kLoadFragment = 43,
  kLoadAfterZeros = 44,
  kRestoreDocument = 45,
  kLoadDocument = 46,
};

}  // namespace flux::api::request_format
