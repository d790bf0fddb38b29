#include "lua/bytecode.h"

#include <bitset>
#include <cstring>
#include <optional>
#include <string>
#include <vector>

#include "lua/meter.h"

namespace flux::lua {
namespace {

// The instructions of Lua 5.1 that matter here. All others set only their register A.
enum Opcode : uint32_t {
  kLoadBool = 2,
  kLoadNil = 3,
  kSetGlobal = 7,
  kSetUpvalue = 8,
  kSetTable = 9,
  kNewTable = 10,
  kSelf = 11,
  kJump = 22,
  kEqual = 23,
  kLess = 24,
  kLessOrEqual = 25,
  kTest = 26,
  kTestSet = 27,
  kCall = 28,
  kTailCall = 29,
  kReturn = 30,
  kForLoop = 31,
  kForPrepare = 32,
  kIteratorLoop = 33,
  kSetList = 34,
  kClose = 35,
  kClosure = 36,
  kVararg = 37,
};

struct Instruction {
  uint32_t bits;
  uint32_t opcode() const { return bits & 0x3F; }
  uint32_t a() const { return bits >> 6 & 0xFF; }
  uint32_t b() const { return bits >> 23; }
  uint32_t c() const { return bits >> 14 & 0x1FF; }
  uint32_t bx() const { return bits >> 14; }
  int64_t jump() const { return int64_t{bx()} - 131'071; }
};

struct Code {
  std::vector<Instruction> instructions;
  std::vector<uint8_t> upvalues_of_children;
};

// The registers that hold a table which this call has made, on every path to an instruction.
using OwnTables = std::bitset<256>;

// Returns the registers after an instruction.
OwnTables after(Instruction instruction, OwnTables own) {
  const uint32_t a = instruction.a();
  switch (instruction.opcode()) {
    case kNewTable:
      return own.set(a);
    case kSetGlobal:
    case kSetTable:
    case kSetList:
    case kJump:
    case kEqual:
    case kLess:
    case kLessOrEqual:
    case kTest:
    case kClose:
      return own;
    case kLoadNil:
    case kSelf:
    case kCall:
    case kTailCall:
    case kForLoop:
    case kForPrepare:
    case kIteratorLoop:
    case kVararg:
      return own & ~(OwnTables().set() << a);
    default:
      return own.reset(a);
  }
}

// Returns the instructions that may follow, as distances from the next one.
std::pair<int64_t, int64_t> successors(Instruction instruction, const Code& code) {
  switch (instruction.opcode()) {
    case kJump:
    case kForPrepare:
      return {instruction.jump(), instruction.jump()};
    case kForLoop:
      return {0, instruction.jump()};
    case kLoadBool:
    case kEqual:
    case kLess:
    case kLessOrEqual:
    case kTest:
    case kTestSet:
    case kIteratorLoop:
      return {0, 1};
    // These two have operands in the following words.
    case kSetList:
      return {instruction.c() == 0, instruction.c() == 0};
    case kClosure:
      return {code.upvalues_of_children[instruction.bx()], code.upvalues_of_children[instruction.bx()]};
    default:
      return {0, 0};
  }
}

// Globals need no look: their table is read-only, or one that the call has set.
bool has_only_own_targets(const Code& code, Meter& meter) {
  std::vector<std::optional<OwnTables>> before(code.instructions.size());
  before[0].emplace();
  for (std::vector<int64_t> open = {0}; !open.empty();) {
    meter.spend(4);
    const int64_t at = open.back();
    open.pop_back();
    const Instruction instruction = code.instructions[static_cast<size_t>(at)];
    const OwnTables own = *before[static_cast<size_t>(at)];
    if (instruction.opcode() == kSetUpvalue || (instruction.opcode() == kSetTable && !own[instruction.a()]))
      return false;
    if (instruction.opcode() == kReturn) continue;
    const OwnTables next = after(instruction, own);
    const auto [first, second] = successors(instruction, code);
    for (const int64_t target : {at + 1 + first, at + 1 + second}) {
      std::optional<OwnTables>& known = before[static_cast<size_t>(target)];
      if (known && (*known & next) == *known) continue;
      known = known.value_or(next) & next;
      open.push_back(target);
    }
  }
  return true;
}

// Reads what lua_dump() of this process has written.
class Dump {
 public:
  Dump(std::string_view bytes, Meter& meter) : rest_(bytes.substr(kHeaderBytes)), meter_(meter) {}

  // Reads a function with its children. Returns the number of its upvalues, or nothing if it may assign to others.
  std::optional<uint8_t> check_function() {
    skip_string();
    skip(2 * sizeof(int));  // its lines
    const auto upvalues = take<uint8_t>();
    skip(3);  // its parameters and registers
    Code code;
    for (int left = take<int>(); left > 0; --left) code.instructions.push_back({take<uint32_t>()});
    for (int left = take<int>(); left > 0; --left) skip_constant();
    for (int left = take<int>(); left > 0; --left) {
      const std::optional<uint8_t> child = check_function();
      if (!child) return std::nullopt;
      code.upvalues_of_children.push_back(*child);
    }
    skip(static_cast<size_t>(take<int>()) * sizeof(int));                                 // the lines of instructions
    for (int left = take<int>(); left > 0; --left) skip_string(), skip(2 * sizeof(int));  // the names of variables
    for (int left = take<int>(); left > 0; --left) skip_string();                         // and of upvalues
    return has_only_own_targets(code, meter_) ? std::optional(upvalues) : std::nullopt;
  }

 private:
  static constexpr size_t kHeaderBytes = 12;

  template <typename T>
  T take() {
    T value{};
    std::memcpy(&value, skip(sizeof(T)), sizeof(T));
    return value;
  }
  const char* skip(size_t bytes) {
    FLUX_CHECK(bytes <= rest_.size());
    rest_.remove_prefix(bytes);
    return rest_.data() - bytes;
  }
  void skip_string() { skip(take<size_t>()); }
  void skip_constant() {
    const auto type = take<uint8_t>();
    if (type == LUA_TSTRING) skip_string();
    if (type == LUA_TNUMBER) skip(sizeof(lua_Number));
    if (type == LUA_TBOOLEAN) skip(1);
  }

  std::string_view rest_;
  Meter& meter_;
};

// Nested functions repeat the names of their upvalues, so bytecode can be far larger than its text.
int append_to_string(lua_State*, const void* piece, size_t size, void* bytes) {
  return static_cast<std::string*>(bytes)->append(static_cast<const char*>(piece), size).size() > 16_MiB ? 1 : 0;
}

}  // namespace

std::string dump_function(lua_State* vm) {
  std::string bytes;
  if (lua_dump(vm, append_to_string, &bytes) != 0) return {};
  return bytes;
}

bool assigns_only_its_own(lua_State* vm) {
  const std::string bytes = dump_function(vm);
  if (bytes.empty()) return false;
  meter_of(vm).spend_bytes(bytes.size());
  return Dump(bytes, meter_of(vm)).check_function().has_value();
}

}  // namespace flux::lua
