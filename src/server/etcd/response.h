// A response with lists of keys. It is one message, whose size follows from the sizes of the values. So it can be sent
// while they are read, as fast as the client takes it.
#pragma once

#include "server/etcd/listing.h"

namespace flux::server::etcd {

class Response {
 public:
  // Appends encoded fields.
  void add(std::string_view fields);
  // Appends the items as a repeated field of KeyValue.
  void add_items(unsigned field, std::shared_ptr<Listing> listing);
  void add_message(unsigned field, Response inner);

  // Ends the call with this response.
  void send(const CallPtr& call) &&;

 private:
  struct Piece {
    std::string bytes = {};
    std::shared_ptr<Listing> listing = nullptr;  // follows the bytes
    unsigned field = 0;
  };
  class Sender;

  std::vector<Piece> pieces_;
  size_t size_ = 0;
};

}  // namespace flux::server::etcd
