// Reads the fields of a JSON object in a request's body.
#pragma once

#include <boost/json/object.hpp>
#include <cstdint>
#include <limits>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <vector>

#include "base/status.h"
#include "base/types.h"

namespace flux::server::http {

enum class Need : uint8_t { kRequired, kOptional };

// Remembers the first error for finish(). An optional field that is absent leaves its value unchanged.
class Body {
 public:
  // An empty text is an empty object. kInvalidArgument: the text is not a JSON object.
  static Result<Body> parse(std::string_view text);

  void text(std::string_view name, std::string& out, Need need = Need::kRequired);
  void texts(std::string_view name, std::vector<std::string>& out, Need need = Need::kRequired);
  // One of the words in `allowed`.
  void word(std::string_view name, std::string& out, const std::vector<std::string_view>& allowed,
            Need need = Need::kRequired);
  void flag(std::string_view name, bool& out, Need need = Need::kRequired);
  // A key in the notation of api/key_text.h.
  void key(std::string_view name, std::string& out, Need need = Need::kRequired);
  void keys(std::string_view name, std::vector<std::string>& out, Need need = Need::kRequired);
  // An integer or a strong id, at least `low`.
  template <typename T>
  void number(std::string_view name, T& out, Need need = Need::kRequired, uint64_t low = 0) {
    using Rep = typename RepOf<T>::type;
    const std::optional<uint64_t> value = read_number(name, need, low, std::numeric_limits<Rep>::max());
    if (value) out = T(static_cast<Rep>(*value));
  }
  // An id, at least 1.
  template <typename T>
  void id(std::string_view name, T& out, Need need = Need::kRequired) {
    number(name, out, need, 1);
  }
  void ids(std::string_view name, std::vector<NodeId>& out, Need need = Need::kRequired);

  // A required array of any values.
  boost::json::array list(std::string_view name);

  bool has(std::string_view name) const { return object_.contains(name); }
  // Adds an error that depends on several fields.
  void refuse(std::string why);

  // Returns the first error, or kInvalidArgument if the body has a field that was not read.
  Status finish() const;

 private:
  template <typename T>
  struct RepOf {
    using type = T;
  };
  template <typename Tag, typename Rep>
  struct RepOf<StrongId<Tag, Rep>> {
    using type = Rep;
  };

  explicit Body(boost::json::object object) : object_(std::move(object)) {}
  // Null if the field is absent; a required one then counts as missing.
  const boost::json::value* find(std::string_view name, Need need);
  std::optional<uint64_t> read_number(std::string_view name, Need need, uint64_t low, uint64_t high);

  boost::json::object object_;
  std::vector<std::string> asked_;
  Status problem_;
};

}  // namespace flux::server::http
