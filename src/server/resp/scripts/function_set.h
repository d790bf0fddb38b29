// The libraries of a cluster at one moment, and the rules by which FUNCTION changes them. No I/O.
//
// The message of an error is that of Redis, without "ERR ".
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "api/functions.h"
#include "server/resp/scripts/script_cache.h"

namespace flux::server::resp {

// Each text has its `functions`.
using LibrariesByName = std::map<std::string, ScriptPtr, std::less<>>;

// Runs the top level of each library that a change brings, to learn its functions. `begin_library` returns what is
// asked for that library as a lua::Host is. kTimeout: the answer was to stop. Any thread.
using LoadLimit = std::function<bool()>;
Result<LibrariesByName> new_libraries_of(const api::LibraryChange& change,
                                         const std::function<LoadLimit()>& begin_library);

// Immutable. Copies share their texts.
class FunctionSet {
 public:
  FunctionSet() = default;
  // `stored`: the value of api::kLibrariesKey. Texts that `earlier` has, too, are not examined again.
  static Result<FunctionSet> decode(std::string_view stored, const FunctionSet& earlier);
  std::string encode() const;

  // `added`: the result of new_libraries_of() for this change.
  Result<FunctionSet> after(const api::LibraryChange& change, const LibrariesByName& added) const;

  const LibrariesByName& libraries() const { return libraries_; }
  size_t function_count() const { return by_function_.size(); }
  // Ignores case. Null: there is no such function.
  ScriptPtr library_of(std::string_view function) const;
  // Whether each library of `other` is here, too, with the same code.
  bool includes(const FunctionSet& other) const;

 private:
  // An error if two libraries have a function of the same name.
  Status index_functions();

  LibrariesByName libraries_;
  std::map<std::string_view, ScriptPtr> by_function_;  // the keys point into the texts' `functions`
};
using FunctionSetPtr = std::shared_ptr<const FunctionSet>;

}  // namespace flux::server::resp
