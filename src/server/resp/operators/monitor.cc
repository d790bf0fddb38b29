#include "server/resp/operators/monitor.h"

#include <fmt/core.h>

namespace flux::server::resp {
namespace {

constexpr size_t kMonitoredWordBytesMax = 1_KiB;
constexpr size_t kMonitoredLineBytesMax = 16_KiB;

void append_monitored(std::string& line, std::string_view word) {
  constexpr std::string_view kEscaped = "\"\\\n\r\t\a\b";
  constexpr std::string_view kEscapes = "\"\\nrtab";
  line += " \"";
  for (const char c : word.substr(0, kMonitoredWordBytesMax)) {
    if (const size_t escape = kEscaped.find(c); escape != std::string_view::npos) {
      line += {'\\', kEscapes[escape]};
    } else if (c < ' ' || c > '~') {
      line += fmt::format("\\x{:02x}", static_cast<uint8_t>(c));
    } else {
      line += c;
    }
  }
  if (word.size() > kMonitoredWordBytesMax)
    line += fmt::format("... ({} more bytes)", word.size() - kMonitoredWordBytesMax);
  line += '"';
}

}  // namespace

std::string monitored_words(const Command& command, Arguments arguments) {
  std::string line;
  size_t i = 0;
  for (; i < arguments.size() && line.size() < kMonitoredLineBytesMax; ++i) {
    append_monitored(line, i < command.first_secret ? arguments[i] : "(redacted)");
  }
  if (i < arguments.size()) append_monitored(line, fmt::format("... ({} more arguments)", arguments.size() - i));
  return line;
}

void Monitors::show(size_t loop, std::string line) {
  lines_.publish(loop, std::make_shared<const Message>(Message{.payload = std::move(line)}));
}

Monitor::Monitor(Monitors& all, size_t loop, SubscriberConnection& connection, uint64_t after,
                 const ByteBudget* waiting_bytes)
    : all_(all), loop_(loop), connection_(connection), after_(after), waiting_bytes_(waiting_bytes) {
  all_.lines_.add(loop_, *this, SubscriptionKind::kChannel, {});
  ++all_.count_;
}

Monitor::~Monitor() {
  --all_.count_;
  all_.lines_.remove(loop_, *this, SubscriptionKind::kChannel, {});
}

void Monitor::receive(Handout& handout, const std::string*) {
  if (connection_.is_closing()) return;
  static const acl::CommandId kRule = acl::find_command("monitor");
  const access::AccountPtr& account = connection_.account();
  if (account == nullptr || !account->user.may({.command = kRule})) {
    return connection_.disconnect("its user has lost the right to MONITOR");
  }
  const bool is_tight = waiting_bytes_ != nullptr && waiting_bytes_->is_exceeded();
  if (connection_.unread_bytes() > (is_tight ? ByteShare::kSmallBytes : kUnreadBytesForLong)) return disconnect();
  connection_.push(after_, [&](Reply& reply) { reply.simple(handout.message.payload); }, nullptr);
}

void Monitor::disconnect() { connection_.disconnect("it does not read the lines of MONITOR fast enough"); }

}  // namespace flux::server::resp
