// Decodes any bytes as messages of other nodes and as files of the data directory. Each value must have exactly one
// encoding, and all other bytes must be refused.
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/survey.h"
#include "node/control/recovery_calls.h"
#include "node/control/shard_load.h"
#include "node/peer_messages.h"
#include "node/replica/requests.h"
#include "node/storage/identity.h"
#include "node/storage/replica_list.h"
#include "node/upkeep/cut_judge.h"
#include "node/upkeep/quota_ledger.h"
#include "node/upkeep/scrub_messages.h"

namespace {

using namespace flux;
using namespace flux::node;

template <typename Decode, typename Encode>
void one_spelling(std::string_view bytes, Decode decode, Encode encode) {
  const auto value = decode(bytes);
  if (value.ok()) FLUX_CHECK(encode(*value) == bytes);
}

template <typename T>
void one_spelling(std::string_view bytes) {
  one_spelling(bytes, [](std::string_view body) { return read_fields<T>(body, "a message"); }, write_fields<T>);
}

// Decoding a scan lowers its limits to the highest allowed ones. So the first encoding may differ from the input, but a
// second one must equal the first.
void read_request(std::string_view bytes) {
  const auto again = [](std::string_view request) -> std::optional<std::string> {
    const Result<WaitingRead> read = WaitingRead::decode(request, [](const api::ReadReply&) {}, MonoTime());
    if (!read.ok()) return std::nullopt;
    std::string out;
    std::vector<std::string_view> keys;
    FLUX_CHECK(api::OwnedRead::encode(read->view(keys), out).ok());
    return out;
  };
  if (const auto once = again(bytes)) FLUX_CHECK(again(*once) == once);
}

void read_reply(std::string_view bytes) {
  api::OwnedReadReply reply;
  if (!reply.decode(bytes).ok()) return;
  std::string again;
  const Status status = api::OwnedReadReply::encode(reply.view(), again);
  FLUX_CHECK(status.ok() || status.code() == ErrorCode::kTooLarge, "{}", status.to_string());
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size == 0) return 0;
  const std::string_view bytes(reinterpret_cast<const char*>(data) + 1, size - 1);
  switch (data[0] % 13) {
    case 0:
      one_spelling<TransferCall>(bytes);
      one_spelling<VersionCall>(bytes);
      one_spelling<VersionReply>(bytes);
      break;
    case 1:
      one_spelling<ReleaseCall>(bytes);
      one_spelling<RecoveryCall>(bytes);
      one_spelling<NodePositions>(bytes);
      one_spelling<scrub::Call>(bytes);
      one_spelling<scrub::CheckBegun>(bytes);
      one_spelling<scrub::Finding>(bytes);
      break;
    case 2:
      one_spelling<SnapshotOpen>(bytes);
      break;
    case 3:
      one_spelling<SnapshotChunk>(bytes);
      break;
    case 4:
      one_spelling<JoinCall>(bytes);
      one_spelling<EnrollCall>(bytes);
      one_spelling<QuotaReport>(bytes);
      one_spelling<QuotaReply>(bytes);
      one_spelling<api::SurveyRequest>(bytes);
      one_spelling<api::NodeDetails>(bytes);
      one_spelling<api::StoredSettings>(bytes);
      break;
    case 5:
      one_spelling<JoinReply>(bytes);
      break;
    case 6:
      one_spelling(bytes, decode_load_report, encode_load_report);
      break;
    case 7:
      one_spelling(bytes, decode_identity, encode_identity);
      break;
    case 8:
      one_spelling(bytes, decode_replicas, encode_replicas);
      break;
    case 9:
      read_request(bytes);
      break;
    case 10:
      one_spelling<OutcomesCall>(bytes);
      break;
    case 11:
      one_spelling<OutcomesReply>(bytes);
      break;
    default:
      read_reply(bytes);
  }
  return 0;
}
