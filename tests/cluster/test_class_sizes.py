"""Goal: the rule on the size of classes counts what a reader would count."""
from class_sizes import class_sizes

SOURCE = r'''
enum class Kind : uint8_t { kOne, kTwo };
class Forward;
// class Comment { int a; };
class [[nodiscard]] Outer final : public Base<int, char> {
 public:
  using Done = absl::AnyInvocable<void(int)>;
  enum class Inner { kA, kB };
  struct Part {
    int a = 0, b = 1'000;
  };
  static constexpr size_t kMax = std::max(1, 2);
  explicit Outer(int a) : a_{a}, text_("};") { run('}'); }
  Outer& operator=(const Outer&) = delete;
  bool operator<(const Outer&) const;
  template <typename T = int>
  std::map<T, int> get() const { return {}; }
  friend class Other;

 private:
  int a_ = compute(1, 2);
  std::string text_{R"(")"};
  std::function<void(int, int)> done_;
  std::array<std::pair<int, int>, 2> pairs_;
};
'''


def test_methods_and_fields_are_told_apart():
    found = [(each.name, each.line, each.methods, each.fields) for each in class_sizes(SOURCE)]
    assert found == [("Outer", 5, 4, 4), ("Part", 9, 0, 2)], found
