// Checks whether transactions on lists are strictly serializable: whether one copy of the data could have run them one
// at a time, each between its call and its return.
//
// The method is that of Elle (Kingsbury and Alvaro, "Elle: Inferring Isolation Anomalies from Experimental
// Observations", 2020). Transactions append unique numbers and read whole lists, so the longest read of a key shows the
// order of its appends. That order, the reads and the times say which transaction must precede which. A serial order
// exists unless these edges form a cycle. The check does not search among orders: its time is linear in the size of the
// history, apart from one sort.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "history/operation.h"

namespace flux::history {

// One step of a transaction: it appends an element to a key, or reads all elements of the key.
struct ListStep {
  std::string key;
  uint64_t appended = 0;       // 0: the step is a read
  std::vector<uint64_t> seen;  // the result of a read; meaningless unless the outcome is kOk

  bool is_read() const { return appended == 0; }
};

struct ListTransaction {
  uint64_t client = 0;
  uint64_t number = 0;   // names the transaction in messages
  std::string_view how;  // for messages, such as "MULTI"; refers to a constant
  std::vector<ListStep> steps;
  Outcome outcome = Outcome::kUnknown;
  // A transaction precedes another in real time only if it returned strictly before the other was called. So the
  // requests of a pipeline, which are called at the same time, have no order but that of `follows`.
  int64_t called_us = 0;
  int64_t returned_us = 0;  // meaningless for kUnknown
  uint64_t follows = 0;     // the number of an acknowledged transaction that its connection orders before it; 0: none
};

enum class Anomaly : uint8_t {
  kNone,
  kInvented,  // a read has an element that nobody appended to the key
  kDoubled,   // a read has an element twice
  kRefused,   // a read has an element of a transaction that definitely failed
  kDiverged,  // of two reads of a key, neither is a prefix of the other
  kInternal,  // a transaction's reads disagree with its own steps, or its appends to a key are apart or out of order
  kLost,      // an acknowledged append is in no read, although a read began after the acknowledgement
  kCycle,     // each of some transactions must precede the next, and the last must precede the first
};

struct ListVerdict {
  Anomaly anomaly = Anomaly::kNone;
  std::string explanation;  // a sentence, then a few lines with the transactions that show the anomaly
};

// Returns the first anomaly that it finds. All keys are empty before the history begins. The order of `history` does
// not matter. REQUIRES: no two steps append the same number, and `follows` names a transaction of the history.
ListVerdict check_list_appends(const std::vector<ListTransaction>& history);

// One line for people, with long lists shortened: #17 client 3 1.204512..1.205001 MULTI: append a 5, read b [2 4]
std::string to_text(const ListTransaction& transaction);

}  // namespace flux::history
