// The commands on places, which are the members of a sorted set (geohash.h).
#include <fmt/core.h>

#include <algorithm>
#include <cmath>

#include "types/expiry_words.h"
#include "types/geohash.h"
#include "types/row.h"
#include "types/sorted_set.h"

namespace flux::types {
namespace {

Place parse_place(Args& args) {
  const Place place{args.score(), args.score()};
  if (place.is_valid()) return place;
  args.fail(fmt::format("invalid longitude,latitude pair {:f},{:f}", place.longitude, place.latitude));
  return {};
}

// Returns the meters of a unit.
double parse_unit(Args& args) {
  constexpr std::pair<std::string_view, double> kUnits[] = {{"m", 1}, {"km", 1'000}, {"ft", 0.3048}, {"mi", 1'609.34}};
  for (const auto& [name, meters] : kUnits) {
    if (args.option(name)) return meters;
  }
  args.fail("unsupported unit provided. please use M, KM, FT, MI");
  return 1;
}

bool is_unit(double meters) { return meters > 0.1 && meters < 2'000; }

void answer_distance(Answer& answer, double distance) { answer.string(fmt::format("{:.4f}", distance)); }

void answer_place(Answer& answer, Place place) {
  answer.array(2);
  for (const double degrees : {place.longitude, place.latitude}) {
    std::string text = fmt::format("{:.17f}", degrees);
    text.erase(text.find_last_not_of('0') + 1);
    if (text.ends_with('.')) text.pop_back();
    answer.text(AnswerKind::kDouble, text);
  }
}

struct PlacesAdd {
  Presence presence;
  bool counts_changes = false;
  Several<Scored> places;
  static void fields(auto& self, auto& io) { io(self.presence, self.counts_changes, self.places); }
  static PlacesAdd parse(Args& args) {
    args.key();
    PlacesAdd add;
    while (add.presence.parse_option(args) || (args.option("ch") && (add.counts_changes = true))) {
    }
    if (args.done() || args.left() % 3 != 0 || args.option("nx") || args.option("xx")) args.fail();
    while (!args.done()) {
      const double score = parse_place(args).score();
      add.places.push_back({args.word(), score});
    }
    return add;
  }
  auto& named() { return places; }
  void run(Keys& keys, Answer& answer) const {
    SortedSet& set = keys.open<SortedSet>(0);
    uint64_t added = 0, changed = 0;
    for (const Scored& place : places) {
      const std::optional<double> old = set.score_of(place.member);
      if (!presence.allows(old.has_value()) || old == place.score) continue;
      set.set(place, old);
      ++changed, added += old ? 0U : 1U;
    }
    if (changed > 0) keys.save(set, "zadd");
    answer.integer(counts_changes ? changed : added);
  }
};

template <bool as_geohash>
struct PlacesGet {
  Words members;
  static void fields(auto& self, auto& io) { io(self.members); }
  static PlacesGet parse(Args& args) { return args.key(), PlacesGet{args.rest()}; }
  auto& named() { return members; }
  void run(Keys& keys, Answer& answer) const {
    const SortedSet& set = keys.open<SortedSet>(0);
    answer.array(members.size());
    for (const std::string_view member : members) {
      const std::optional<double> score = set.score_of(member);
      if (as_geohash) score ? answer.string(Place::of_score(*score).geohash()) : answer.null();
      if (!as_geohash) score ? answer_place(answer, Place::of_score(*score)) : answer.null_array();
    }
  }
};

struct PlacesDistance {
  std::string_view from, to;
  double unit = 1;
  static void fields(auto& self, auto& io) { io(self.from, self.to, self.unit); }
  static PlacesDistance parse(Args& args) {
    args.key();
    return {args.word(), args.word(), args.left() == 1 ? parse_unit(args) : 1};
  }
  void run(Keys& keys, Answer& answer) const {
    const SortedSet& set = keys.open<SortedSet>(0);
    const std::optional<double> first = set.score_of(from), second = set.score_of(to);
    if (!first || !second || !is_unit(unit)) return answer.null();
    answer_distance(answer, Place::of_score(*first).meters_to(Place::of_score(*second)) / unit);
  }
};

// The commands that search differ only in their words.
struct AreaSearch {
  static constexpr uint64_t kCornersMax = 10'000;
  static constexpr uint64_t kSidesPerStep = 16;  // of the counted work

  std::optional<Place> middle;
  std::optional<std::string_view> member;  // in the middle
  std::optional<double> radius, width, height;
  double unit = 1;
  std::optional<Direction> order;
  uint64_t most = 0;  // 0: all
  bool takes_any = false, with_distance = false, with_score = false, with_place = false;
  bool stores = false, stores_distance = false;
  bool is_geosearch = false;  // its destination is the first key, and not the second
  Several<Place> corners;     // of a polygon, which takes the place of the middle. Only PolygonSearch stores them
  static void fields(auto& self, auto& io) {
    io(self.middle, self.member, self.radius, self.width, self.height, self.unit, self.order, self.most);
    io(flags(self.takes_any, self.with_distance, self.with_score, self.with_place, self.stores, self.stores_distance,
             self.is_geosearch));
  }
  Reach reach() const { return {.writes = stores}; }

  template <bool by_member, bool may_store>
  static AreaSearch parse_georadius(Args& args) {
    args.key();
    AreaSearch search;
    by_member ? void(search.member = args.word()) : void(search.middle = parse_place(args));
    search.parse_radius(args);
    std::string_view destination;
    while (!args.done()) {
      const bool names_distance = may_store && args.option("storedist", 1);
      if (names_distance || (may_store && args.option("store", 1))) {
        search.stores = true, search.stores_distance = names_distance, destination = args.word();
      } else {
        search.parse_option(args);
      }
    }
    if (search.stores) args.add_key(destination);
    return search.check(args), search;
  }
  template <bool must_store>
  static AreaSearch parse_geosearch(Args& args) {
    return parse_area(args, must_store, false);
  }
  static AreaSearch parse_area(Args& args, bool must_store, bool takes_polygon) {
    args.keys(must_store ? 2 : 1);
    AreaSearch search{.stores = must_store, .is_geosearch = true};
    while (!args.done()) {
      const bool has_middle_or_size = search.middle || search.member || search.radius || search.width;
      if (takes_polygon && !has_middle_or_size && args.option("bypolygon", 2)) {
        search.parse_corners(args);
      } else if (must_store && args.option("storedist")) {
        search.stores_distance = true;
      } else if (!search.corners.empty() || !search.parse_middle_or_size(args)) {
        search.parse_option(args);
      }
    }
    return search.check(args), search;
  }
  // Returns whether it has taken an option.
  bool parse_middle_or_size(Args& args) {
    if (!middle && args.option("frommember", 1)) {
      member = args.word();
    } else if (!member && args.option("fromlonlat", 2)) {
      middle = parse_place(args);
    } else if (!width && args.option("byradius", 2)) {
      parse_radius(args);
    } else if (!radius && args.option("bybox", 3)) {
      width = args.score("need numeric width"), height = args.score("need numeric height");
      if (width < 0 || height < 0) args.fail("height or width cannot be negative");
      unit = parse_unit(args);
    } else {
      return false;
    }
    return true;
  }
  void parse_corners(Args& args) {
    const int64_t count = args.integer("invalid number of vertices");
    if (count < 3 || static_cast<uint64_t>(count) > args.left() / 2)
      args.fail("GEOSEARCH BYPOLYGON must have at least 3 vertices");
    for (corners.clear(); std::ssize(corners) < count && args.ok();) corners.push_back(parse_place(args));
  }
  void parse_radius(Args& args) {
    radius = args.score("need numeric radius");
    if (radius < 0) args.fail("radius cannot be negative");
    unit = parse_unit(args);
  }
  void parse_option(Args& args) {
    bool* const flag = args.option("withdist")    ? &with_distance
                       : args.option("withhash")  ? &with_score
                       : args.option("withcoord") ? &with_place
                       : args.option("any")       ? &takes_any
                                                  : nullptr;
    if (flag != nullptr) {
      *flag = true;
    } else if (args.option("count", 1)) {
      const int64_t count = args.integer();
      count > 0 ? void(most = static_cast<uint64_t>(count)) : args.fail("COUNT must be > 0");
    } else {
      order = args.either("asc", "desc") ? Direction::kForward : Direction::kBackward;
    }
  }
  void check(Args& args) const {
    if (stores && details() > 0) {
      args.fail(fmt::format("{} is not compatible with WITHDIST, WITHHASH and WITHCOORD options",
                            is_geosearch ? "GEOSEARCHSTORE" : "STORE option in GEORADIUS"));
    }
    if (!middle && !member && corners.empty())
      args.fail(fmt::format("exactly one of FROMMEMBER or FROMLONLAT can be specified for {}", args.typed_name()));
    if (!radius && !width && corners.empty())
      args.fail(fmt::format("exactly one of BYRADIUS and BYBOX can be specified for {}", args.typed_name()));
    if (takes_any && most == 0) args.fail("the ANY argument requires COUNT argument");
  }
  size_t details() const { return (with_distance ? 1U : 0U) + (with_score ? 1U : 0U) + (with_place ? 1U : 0U); }

  // Nothing after an error.
  std::optional<Area> area_in(Keys& keys, const SortedSet& set) const {
    const std::optional<double> score = member ? set.score_of(*member) : std::nullopt;
    if (member && !score) return keys.fail("could not decode requested zset member"), std::nullopt;
    const Area area{.middle = score ? Place::of_score(*score) : middle.value_or(Place()),
                    .is_box = !radius,
                    .half_width = radius ? *radius * unit : width.value_or(0) * unit / 2,
                    .half_height = radius ? *radius * unit : height.value_or(0) * unit / 2};
    if (is_unit(unit) && area.middle.is_valid() && area.half_width >= 0 && area.half_height >= 0) return area;
    return keys.fail("the area of a search is malformed"), std::nullopt;
  }

  struct Found {
    double meters;
    size_t number;  // decides between equal distances
    double score;
    std::string member;
  };
  static bool allows_bytes(Keys& keys, uint64_t bytes) {
    if (bytes > api::kCombinedBytesMax && keys.ok())
      keys.check({ErrorCode::kTooLarge, fmt::format("a search finds at most {} MiB", api::kCombinedBytesMax / 1_MiB)});
    return keys.ok();
  }
  std::vector<Found> find(Keys& keys, const SortedSet& set) const {
    if (set.size() == 0) return {};
    if (corners.empty()) {
      const std::optional<Area> area = area_in(keys, set);
      return area ? find_in(*area, keys, set) : std::vector<Found>();
    }
    if (!is_unit(unit) || !std::ranges::all_of(corners, &Place::is_valid))
      keys.fail("the area of a search is malformed");
    if (!keys.allows(corners.size(), kCornersMax)) return {};
    keys.count(corners.size());
    return find_in(Polygon({corners.begin(), corners.end()}), keys, set);
  }
  std::vector<Found> find_in(const auto& area, Keys& keys, const SortedSet& set) const {
    // A search with ANY looks at so many members before it asks whether it has enough.
    constexpr uint64_t kStep = 256;
    std::vector<Found> found;
    uint64_t seen = 0, bytes = 0;
    for (const Area::Scores& cell : area.cover()) {
      Span left = set.span_of(ScoreBound{cell.first}, ScoreBound{cell.end, true});
      while (left.count > 0 && !(takes_any && found.size() >= most)) {
        const Span step{left.first, takes_any ? std::min(left.count, kStep) : left.count};
        if (!keys.allows(seen += step.count)) return {};
        set.visit(step, Direction::kForward, [&](Scored each) {
          if (!corners.empty()) keys.count(corners.size() / kSidesPerStep);
          if (double meters = 0;
              area.has(Place::of_score(each.score), meters) && allows_bytes(keys, bytes += each.member.size()))
            found.push_back({meters, found.size(), each.score, std::string(each.member)});
        });
        left = Span::between(step.first + step.count, left.first + left.count);
      }
    }
    if (takes_any && found.size() > most) found.resize(most);
    if (order || (most > 0 && !takes_any)) {
      const double sign = order == Direction::kBackward ? -1 : 1;
      keys.sort(found, [sign](const Found& a, const Found& b) {
        return std::pair(sign * a.meters, a.number) < std::pair(sign * b.meters, b.number);
      });
    }
    if (most > 0 && found.size() > most) found.resize(most);
    return found;
  }

  void run(Keys& keys, Answer& answer) const {
    const size_t source = stores && is_geosearch ? 1 : 0;
    const std::vector<Found> found = find(keys, keys.open<SortedSet>(source));
    if (stores) {
      SortedSet& result = keys.create<SortedSet>(1 - source);
      for (const Found& each : found) result.set({each.member, stores_distance ? each.meters / unit : each.score}, {});
      keys.save(result, is_geosearch ? "geosearchstore" : "georadiusstore");
      return answer.integer(found.size());
    }
    answer.array(found.size());
    for (const Found& each : found) {
      if (details() > 0) answer.array(1 + details());
      answer.string(each.member);
      if (with_distance) answer_distance(answer, each.meters / unit);
      if (with_score) answer.integer(static_cast<int64_t>(each.score));
      if (with_place) answer_place(answer, Place::of_score(each.score));
    }
  }
};

// GEOSEARCH and GEOSEARCHSTORE with BYPOLYGON.
template <bool must_store>
struct PolygonSearch : AreaSearch {
  static void fields(auto& self, auto& io) { AreaSearch::fields(self, io), io(self.corners); }
  static PolygonSearch parse(Args& args) { return {parse_area(args, must_store, true)}; }
};

}  // namespace

Rows geo_rows() {
  constexpr ClusterVersion v2 = kVersion2;
  return {
      row<PlacesAdd>(v2, 160, "geoadd", -5, kOneKey, kGrows, kSmall, "Adds places to a sorted set.",
                     "key [NX|XX] [CH] (longitude latitude member) ..."),
      row<PlacesGet<false>>(v2, 161, "geopos", -2, kOneKey, kReads, kSmall,
                            "Returns the longitude and latitude of members.", "key [member ...]"),
      row<PlacesGet<true>>(v2, 162, "geohash", -2, kOneKey, kReads, kSmall, "Returns the geohashes of members.",
                           "key [member ...]"),
      row<PlacesDistance>(v2, 163, "geodist", -4, kOneKey, kReads, kSmall, "Returns the distance between two members.",
                          "key member member [M|KM|FT|MI]"),
      row<AreaSearch, &AreaSearch::parse_geosearch<false>>(v2, 164, "geosearch", -7, kOneKey, kReads, kAll,
                                                           "Returns the members in a circle or a box."),
      row<PolygonSearch<false>>(
          kVersion3, 236, "geosearch", -7, kOneKey, kReads, kAll,
          "Returns the members in a circle, a box or a polygon.",
          "key ((FROMMEMBER member|FROMLONLAT longitude latitude) (BYRADIUS radius|BYBOX width height) (M|KM|FT|MI)|"
          "BYPOLYGON count longitude latitude (longitude latitude) ...) [ASC|DESC] [COUNT count [ANY]] [WITHCOORD] "
          "[WITHDIST] [WITHHASH]"),
      row<AreaSearch, &AreaSearch::parse_geosearch<true>>(v2, 165, "geosearchstore", -8, kTwoKeys, kGrows, kAll,
                                                          "Stores the members in a circle or a box."),
      row<PolygonSearch<true>>(
          kVersion3, 237, "geosearchstore", -8, kTwoKeys, kGrows, kAll,
          "Stores the members in a circle, a box or a polygon.",
          "destination source ((FROMMEMBER member|FROMLONLAT longitude latitude) (BYRADIUS radius|BYBOX width height) "
          "(M|KM|FT|MI)|BYPOLYGON count longitude latitude (longitude latitude) ...) [ASC|DESC] [COUNT count [ANY]] "
          "[STOREDIST]"),
      row<AreaSearch, &AreaSearch::parse_georadius<false, true>>(
          v2, 166, "georadius", -6, kKeyThenCounted, kGrows, kAll, "Returns or stores the members around a place.",
          "key longitude latitude radius (M|KM|FT|MI) [ASC|DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH] "
          "[(STORE|STOREDIST) destination]"),
      row<AreaSearch, &AreaSearch::parse_georadius<false, false>>(
          v2, 167, "georadius_ro", -6, kOneKey, kReads, kAll, "Returns the members around a place.",
          "key longitude latitude radius (M|KM|FT|MI) [ASC|DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] "
          "[WITHHASH]"),
      row<AreaSearch, &AreaSearch::parse_georadius<true, true>>(
          v2, 168, "georadiusbymember", -5, kKeyThenCounted, kGrows, kAll,
          "Returns or stores the members around a member.",
          "key member radius (M|KM|FT|MI) [ASC|DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH] "
          "[(STORE|STOREDIST) destination]"),
      row<AreaSearch, &AreaSearch::parse_georadius<true, false>>(
          v2, 169, "georadiusbymember_ro", -5, kOneKey, kReads, kAll, "Returns the members around a member.",
          "key member radius (M|KM|FT|MI) [ASC|DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]"),
  };
}

}  // namespace flux::types
