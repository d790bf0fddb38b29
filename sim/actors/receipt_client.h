// A client that writes a new key each time, one after another, and keeps each answer. So its receipts tell which keys
// a restore or a failover must keep. It also checks the count of WAIT, and what the cluster says of lost writes.
#pragma once

#include "actors/actor.h"

namespace flux::sim {

inline constexpr const char* kReceiptPrefix = "r:";

struct Receipt {
  std::string key;
  size_t host = 0;
  MonoTime sent;
  MonoTime answered;
  Status status;
  api::Position position;
};
using Receipts = std::vector<Receipt>;

// The receipts live as long as the actors.
const Receipts* add_receipt_client(Stage& stage, Rng rng, Actors& actors);

}  // namespace flux::sim
