// The answer of a command, with the types of RESP3 but in no protocol. Sessions and the log keep answers, so their
// bytes are a format.
//
//   answer  kind (1) | an integer: zigzag;  a text: varint size, bytes;  an aggregate: count (4), its answers
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/codec.h"
#include "types/store.h"

namespace flux::types {

// Never change or reuse a number.
enum class AnswerKind : uint8_t {
  kNull = 1,
  kNullArray = 2,
  kInteger = 3,
  // Texts:
  kString = 4,
  kStatus = 5,
  kDouble = 6,  // in decimal
  kError = 7,   // begins with a word such as NOGROUP
  // Aggregates:
  kArray = 8,
  kSet = 9,
  // The count of these is that of their pairs:
  kMap = 10,
  kPairs = 11,       // RESP2: one flat array; RESP3: an array of arrays
  kMapOrPairs = 12,  // RESP2: an array of arrays; RESP3: a map
};

// Writes an answer. Fails with kTooLarge beyond `bytes_max`.
class Answer {
 public:
  Answer(Context& context, std::string& out, size_t bytes_max) : context_(context), out_(out), bytes_max_(bytes_max) {}

  void null() { out_.u8(static_cast<uint8_t>(AnswerKind::kNull)); }
  void null_array() { out_.u8(static_cast<uint8_t>(AnswerKind::kNullArray)); }
  void integer(std::integral auto number) {
    out_.u8(static_cast<uint8_t>(AnswerKind::kInteger));
    out_.zigzag(static_cast<int64_t>(number));
  }
  void string(std::string_view bytes) { text(AnswerKind::kString, bytes); }
  void ok() { text(AnswerKind::kStatus, "OK"); }
  void real(double number);
  // The text of real(). From cluster version 3 on, it has the fewest digits.
  std::string digits_of(double number) const;
  void text(AnswerKind kind, std::string_view bytes);

  // The elements follow.
  void array(uint64_t count) { close(open(AnswerKind::kArray), count); }
  void begin(AnswerKind aggregate, uint64_t count) { close(open(aggregate), count); }
  // For an aggregate whose count is known only after its elements.
  size_t open(AnswerKind aggregate);
  void close(size_t opened, uint64_t count) { put_fixed_at(out_.out().data() + opened, static_cast<uint32_t>(count)); }

  size_t bytes() { return out_.out().size(); }
  // Takes back all that was written since bytes() had this value.
  void cut(size_t bytes) { out_.out().resize(bytes); }

 private:
  Context& context_;
  Encoder out_;
  const size_t bytes_max_;
};

// One value of an answer, or the beginning of an aggregate.
struct AnswerToken {
  AnswerKind kind = AnswerKind::kNull;
  int64_t number = 0;  // the integer, or the count
  std::string_view text;
};
// Malformed bytes fail the decoder.
AnswerToken read_token(Decoder& answer);

// A number as Redis 7.0 prints it: with 17 significant digits, or "inf". Contents and feeds have scores so.
std::string score_text(double number);

}  // namespace flux::types
