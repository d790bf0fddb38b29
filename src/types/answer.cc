#include "types/answer.h"

#include <fmt/format.h>

#include <charconv>

#include "base/shortest_digits.h"

namespace flux::types {

void Answer::real(double number) { text(AnswerKind::kDouble, digits_of(number)); }

std::string Answer::digits_of(double number) const {
  return context_.store.cluster_version() >= kVersion3 ? shortest_digits(number) : score_text(number);
}

void Answer::text(AnswerKind kind, std::string_view bytes) {
  if (out_.out().size() + bytes.size() > bytes_max_) {
    return context_.fail(
        {ErrorCode::kTooLarge,
         fmt::format("the reply would have more than {} MiB; ask for fewer elements", bytes_max_ / 1_MiB)});
  }
  context_.count(bytes.size() / WorkMeter::kStepBytes + 1);
  out_.u8(static_cast<uint8_t>(kind));
  out_.bytes(bytes);
}

size_t Answer::open(AnswerKind aggregate) {
  constexpr size_t kUsualBytes = 255;
  if (bytes() == 0) out_.out().reserve(kUsualBytes);
  out_.u8(static_cast<uint8_t>(aggregate));
  out_.u32(0);
  return bytes() - sizeof(uint32_t);
}

AnswerToken read_token(Decoder& answer) {
  AnswerToken token{.kind = static_cast<AnswerKind>(answer.u8())};
  if (token.kind < AnswerKind::kNull || token.kind > AnswerKind::kMapOrPairs) return answer.fail(), AnswerToken();
  if (token.kind >= AnswerKind::kArray) {
    token.number = answer.u32();
  } else if (token.kind >= AnswerKind::kString) {
    token.text = answer.bytes();
  } else if (token.kind == AnswerKind::kInteger) {
    token.number = answer.zigzag();
  }
  return token;
}

std::string score_text(double number) {
  const bool is_whole = number > -1e15 && number < 1e15 && static_cast<double>(static_cast<int64_t>(number)) == number;
  if (is_whole) return fmt::format_int(static_cast<int64_t>(number)).str();
  char digits[32];
  return {digits, std::to_chars(digits, std::end(digits), number, std::chars_format::general, 17).ptr};
}

}  // namespace flux::types
