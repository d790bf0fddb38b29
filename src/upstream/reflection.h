// Asks a server for its services and their descriptors, by grpc.reflection.v1 or else v1alpha.
#pragma once

#include <functional>
#include <memory>
#include <set>
#include <string>

#include "rpc/channel.h"
#include "upstream/schema.h"

namespace flux::upstream {

// The services that a server offers, without health checks and reflection, which every server may have.
struct Catalog {
  std::shared_ptr<const Schema> schema;
  std::set<std::string, std::less<>> services;  // full names; the schema has each of them
};

// Belongs to the loop of its channel. Destroying it cancels it.
class Reflection {
 public:
  // `done` runs once, later but not after the deadline, and may destroy the reflection. Errors: kUnavailable if the
  // server does not answer, kUnsupported if it refuses reflection, kInvalidArgument if its answers cannot be used.
  using Done = std::function<void(Result<Catalog>)>;
  static std::unique_ptr<Reflection> start(std::shared_ptr<rpc::Channel> channel, MonoTime deadline, Done done);
  virtual ~Reflection() = default;
};

}  // namespace flux::upstream
