#include "server/etcd/response.h"

#include "server/etcd/wire.h"

namespace flux::server::etcd {

class Response::Sender final : public std::enable_shared_from_this<Sender> {
 public:
  Sender(CallPtr call, std::vector<Piece> pieces) : call_(std::move(call)), pieces_(std::move(pieces)) {}

  void go_on() {
    constexpr size_t kBurstBytes = 256_KiB;
    Exchange& exchange = *call_->exchange();
    std::string out;
    for (; piece_ < pieces_.size(); ++piece_, item_ = 0) {
      Piece& piece = pieces_[piece_];
      out += std::exchange(piece.bytes, {});
      for (; piece.listing != nullptr && item_ < piece.listing->items().size(); ++item_) {
        Listing::Item& item = piece.listing->items()[item_];
        if (!item.value || out.size() >= kBurstBytes) {
          exchange.append(out), exchange.flush();
          if (!item.value) return read_values(piece.listing->items());
          return exchange.when_writable([self = shared_from_this()] { self->go_on(); });
        }
        wire::add_key_value(out, piece.field, item.key, item.state, *item.value);
        item.value.reset();
      }
    }
    exchange.append(out);
    exchange.finish({});
  }

 private:
  void read_values(std::vector<Listing::Item>& items) {
    constexpr size_t kReadBytes = 1_MiB, kPutOverheadBytes = 256;
    store::ReadValues read;
    for (size_t i = item_, bytes = 0; i < items.size() && bytes < kReadBytes; ++i) {
      read.puts.push_back(items[i].state.at);
      bytes += items[i].state.size + kPutOverheadBytes;
    }
    call_->ask_more(read, [self = shared_from_this(), &items](std::vector<std::string>& values) {
      for (size_t i = 0; i < values.size(); ++i) {
        Listing::Item& item = items[self->item_ + i];
        if (!item.value) item.value = std::move(values[i]);
      }
      self->call_->exchange()->when_writable([self] { self->go_on(); });
    });
  }

  const CallPtr call_;
  std::vector<Piece> pieces_;
  size_t piece_ = 0;
  size_t item_ = 0;
};

void Response::add(std::string_view fields) {
  if (pieces_.empty() || pieces_.back().listing != nullptr) pieces_.emplace_back();
  pieces_.back().bytes += fields;
  size_ += fields.size();
}

void Response::add_items(unsigned field, std::shared_ptr<Listing> listing) {
  if (listing == nullptr) return;
  for (const Listing::Item& item : listing->items())
    size_ += wire::field_bytes(wire::key_value_bytes(item.key, item.state));
  add({});
  pieces_.back().listing = std::move(listing);
  pieces_.back().field = field;
}

void Response::add_message(unsigned field, Response inner) {
  std::string prefix;
  wire::add_prefix(prefix, field, inner.size_);
  add(prefix);
  size_ += inner.size_;
  for (Piece& piece : inner.pieces_) {
    if (pieces_.back().listing != nullptr) pieces_.emplace_back();
    pieces_.back() = {std::move(pieces_.back().bytes) + piece.bytes, std::move(piece.listing), piece.field};
  }
}

void Response::send(const CallPtr& call) && {
  if (size_ > INT32_MAX)
    return call->fail(Error{rpc::Code::kResourceExhausted, "the response has over 2 GiB; read it with a limit"});
  call->exchange()->begin_message(size_);
  std::make_shared<Sender>(call, std::move(pieces_))->go_on();
}

}  // namespace flux::server::etcd
