// A module for Debian's Redis, which has none for JSON. It keeps whole texts under the type ReJSON-RL, and has
// `JSON.SET KEY PATH TEXT`, which ignores the path, and `JSON.GET KEY`. Its argument is the encoding: 3 saves the text,
// as RedisJSON and valkey-json do, and any other one saves it backwards, so that only the module can read it.
#include <algorithm>
#include <cstdint>
#include <string>

namespace {

constexpr int kRead = 1, kWrite = 2;

int (*get_api)(const char*, void*) = nullptr;
void* document_type = nullptr;
int encoding = 0;

template <typename Result = int, typename... Arguments>
Result call(const std::string& name, Arguments... arguments) {
  Result (*function)(Arguments...) = nullptr;
  get_api(("RedisModule_" + name).c_str(), static_cast<void*>(&function));
  return function(arguments...);
}

std::string text_of(void* word) {
  size_t size = 0;
  const char* const bytes = call<const char*>("StringPtrLen", word, &size);
  return {bytes, size};
}

std::string turned(std::string text, int in_encoding) {
  if (in_encoding != 3) std::ranges::reverse(text);
  return text;
}

void* load_document(void* file, int in_encoding) {
  size_t size = 0;
  char* const bytes = call<char*>("LoadStringBuffer", file, &size);
  auto* const text = new std::string(turned({bytes, size}, in_encoding));
  call<void>("Free", bytes);
  return text;
}

void save_document(void* file, void* document) {
  const std::string saved = turned(*static_cast<std::string*>(document), encoding);
  call<void>("SaveStringBuffer", file, saved.data(), saved.size());
}

size_t size_of_document(void* document) { return static_cast<std::string*>(document)->size(); }
void free_document(void* document) { delete static_cast<std::string*>(document); }

int set_document(void* context, void** words, int /*count*/) {
  void* const key = call<void*>("OpenKey", context, words[1], kWrite);
  call("ModuleTypeSetValue", key, document_type, new std::string(text_of(words[3])));
  call<void>("CloseKey", key);
  call("ReplicateVerbatim", context);
  return call("ReplyWithSimpleString", context, "OK");
}

int get_document(void* context, void** words, int /*count*/) {
  call<void>("AutoMemory", context);
  void* const key = call<void*>("OpenKey", context, words[1], kRead);
  if (key == nullptr) return call("ReplyWithNull", context);
  if (call<void*>("ModuleTypeGetType", key) != document_type)
    return call("ReplyWithError", context, "WRONGTYPE no JSON");
  const auto* const text = call<const std::string*>("ModuleTypeGetValue", key);
  return call("ReplyWithStringBuffer", context, text->data(), text->size());
}

}  // namespace

// NOLINTNEXTLINE(readability-identifier-naming)
extern "C" int RedisModule_OnLoad(void* context, void** arguments, int /*count*/) {
  get_api = *static_cast<decltype(get_api)*>(context);
  call<void>("SetModuleAttribs", context, "json", 1, 1);
  encoding = std::stoi(text_of(arguments[0]));
  struct {
    uint64_t version = 1;
    void* (*load)(void*, int) = load_document;
    void (*save)(void*, void*) = save_document;
    void* rewrite = nullptr;
    size_t (*size)(void*) = size_of_document;
    void* digest = nullptr;
    void (*free)(void*) = free_document;
  } methods;
  document_type = call<void*>("CreateDataType", context, "ReJSON-RL", encoding, &methods);
  call("CreateCommand", context, "json.set", set_document, "write", 1, 1, 1);
  return call("CreateCommand", context, "json.get", get_document, "readonly", 1, 1, 1);
}
