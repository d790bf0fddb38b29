// A set: a hash table of its members. Its contents are its members.
#pragma once

#include <vector>

#include "types/buckets.h"
#include "types/value.h"

namespace flux::types {

class Set final : public Collection {
 public:
  static constexpr api::ValueType kType = api::ValueType::kSet;
  Set(Context& context, std::string_view encoded_key, const Record* record);

  uint64_t size() const { return size_; }
  bool contains(std::string_view member) const { return members_.find(member).item.has_value(); }
  // Both return whether the set has changed.
  bool add(std::string_view member);
  bool remove(std::string_view member);

  // These two are faster for many members.
  std::vector<bool> contains_each(const Names& members) const { return members_.find_all(members); }
  // The same as add() for each. REQUIRES: the set is new and empty, and no member has more than kWholeBytesMax.
  void fill(const Names& members);
  static constexpr size_t kWholeBytesMax = 128;

  using Visitor = absl::FunctionRef<void(std::string_view member)>;
  // Visits some members from a place on, and returns the next place, or 0 after the last.
  uint32_t visit_from(uint32_t place, Visitor visit) const;
  void visit_all(Visitor visit) const;
  // REQUIRES: size() > 0.
  std::string draw(Rng& rng) const;

  std::string_view encoding() const override;
  std::string export_piece(std::string_view cursor, size_t bytes, std::string& contents) override;
  void import_piece(std::string_view contents) override;
  std::optional<Record> finish() override;

 private:
  // Redis keeps so many integers in order, and programs have come to rely on it.
  static constexpr size_t kSortedMax = 512;
  uint32_t visit_bucket(uint32_t place, Visitor visit) const;
  // The members in order; empty unless they are few, and all are integers.
  std::vector<int64_t> integers() const;

  uint64_t size_ = stored_count();
  Buckets members_{pages, {.has_root = true}};
};

}  // namespace flux::types
