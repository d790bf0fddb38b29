// Places on the earth as the scores of a sorted set, with the numbers of Redis. A score has 26 bits of the longitude
// and 26 of the latitude in turn. So the places in a cell of any grid with 2^n by 2^n cells are one range of scores.
#pragma once

#include <string>
#include <vector>

namespace flux::types {

struct Place {
  double longitude = 0;
  double latitude = 0;
  static void fields(auto& self, auto& io) { io(self.longitude, self.latitude); }

  // The middle of the smallest cell of a score. Any score has a valid place.
  static Place of_score(double score);
  // Whether the Web Mercator map has it.
  bool is_valid() const;

  // REQUIRES: all places are valid.
  double score() const;
  // The standard geohash, whose grid reaches the poles.
  std::string geohash() const;
  double meters_to(Place other) const;
};

// A circle or a box around a place. A box has its sides along meridians and parallels.
struct Area {
  Place middle;  // valid
  bool is_box = false;
  // In meters, not negative. Both are the radius of a circle.
  double half_width = 0;
  double half_height = 0;

  // False if the place is outside. `meters`: its distance from the middle, if it is inside.
  bool has(Place place, double& meters) const;

  struct Scores {
    double first;
    double end;
    bool operator==(const Scores&) const = default;
  };
  // Up to nine cells that cover the area, in the order in which Redis searches them.
  std::vector<Scores> cover() const;
};

// An area whose sides are straight lines between longitudes and latitudes. So none crosses the 180th meridian.
class Polygon {
 public:
  // REQUIRES: there are corners, and all are valid.
  explicit Polygon(std::vector<Place> corners);

  // As in Area. The middle is the mean of the corners on the sphere.
  bool has(Place place, double& meters) const;
  // Up to sixteen cells that cover the polygon.
  std::vector<Area::Scores> cover() const;

 private:
  std::vector<Place> corners_;
  Place middle_;
  Place south_west_, north_east_;  // of the box around the corners
};

}  // namespace flux::types
