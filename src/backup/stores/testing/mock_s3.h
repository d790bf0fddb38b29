// A small server on loopback with the bucket "b" of S3. It checks no signatures, and can play failures.
#pragma once

#include <fmt/format.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include <deque>
#include <map>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "base/check.h"
#include "base/text.h"
#include "env/posix/fd.h"

namespace flux::backup::testing {

// Thread-safe.
class MockS3 {
 public:
  struct Fault {
    enum Kind : uint8_t {
      kAnswer,      // sends `bytes` instead of serving the request
      kLoseAnswer,  // serves the request and closes the connection
      kCut,         // closes the connection before the last byte
      kStall,       // never sends the last byte
    };
    Kind kind = kAnswer;
    std::string bytes = {};
  };

  static std::string answer(int status, std::string_view body, std::string_view headers = "") {
    return fmt::format("HTTP/1.1 {} X\r\n{}Content-Length: {}\r\n\r\n{}", status, headers, body.size(), body);
  }
  static std::string error(int status, std::string_view code, std::string_view message = "") {
    return answer(status, fmt::format("<Error><Code>{}</Code><Message>{}</Message></Error>", code, message));
  }

  MockS3() : listener_(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)) {
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    socklen_t size = sizeof address;
    FLUX_CHECK(::bind(listener_.get(), reinterpret_cast<sockaddr*>(&address), size) == 0);
    FLUX_CHECK(::listen(listener_.get(), 64) == 0);
    FLUX_CHECK(::getsockname(listener_.get(), reinterpret_cast<sockaddr*>(&address), &size) == 0);
    port_ = ntohs(address.sin_port);
    acceptor_ = std::thread([this] {
      for (int fd = 0; (fd = ::accept(listener_.get(), nullptr, nullptr)) >= 0;) {
        const std::lock_guard lock(mutex_);
        sockets_.emplace_back(fd);
        threads_.emplace_back([this, fd] { serve(fd); });
      }
    });
  }
  ~MockS3() {
    ::shutdown(listener_.get(), SHUT_RDWR);
    acceptor_.join();
    for (const env::Fd& socket : sockets_) ::shutdown(socket.get(), SHUT_RDWR);
    for (std::thread& thread : threads_) thread.join();
  }

  std::string endpoint() const { return fmt::format("http://127.0.0.1:{}", port_); }
  // Each of the next requests meets one fault.
  void play(std::deque<Fault> faults) {
    locked([&] { faults_ = std::move(faults); });
  }
  void plant(const std::string& key) {
    locked([&] { objects_[key] = "foreign"; });
  }
  size_t connections() {
    const std::lock_guard lock(mutex_);
    return sockets_.size();
  }
  // The request lines and headers so far.
  std::vector<std::string> heads() {
    const std::lock_guard lock(mutex_);
    return heads_;
  }

 private:
  static constexpr size_t kPageKeys = 3;

  template <typename Function>
  void locked(Function function) {
    const std::lock_guard lock(mutex_);
    function();
  }
  // Returns the text from the end of `mark` to the next of `ends`, percent-decoded.
  static std::string after(const std::string& text, const std::string& mark, const char* ends) {
    std::string out;
    if (text.find(mark) == std::string::npos) return out;
    const size_t start = text.find(mark) + mark.size();
    for (size_t i = start; i < text.find_first_of(ends, start); i += text[i] == '%' ? 3U : 1U) {
      out += text[i] == '%' ? static_cast<char>(hex_digit(text[i + 1]) * 16 + hex_digit(text[i + 2])) : text[i];
    }
    return out;
  }
  static bool receive(int fd, std::string& in) {
    char buffer[16'384];
    const ssize_t got = ::recv(fd, buffer, sizeof buffer, 0);
    if (got > 0) in.append(buffer, static_cast<size_t>(got));
    return got > 0;
  }
  static void send(int fd, std::string_view bytes) { ::send(fd, bytes.data(), bytes.size(), MSG_NOSIGNAL); }

  void serve(int fd) {
    for (std::string in;; in.clear()) {
      while (in.find("\r\n\r\n") == std::string::npos) {
        if (!receive(fd, in)) return;
      }
      const std::string head = in.substr(0, in.find("\r\n\r\n") + 4);
      if (head.find("Expect: 100") != std::string::npos) send(fd, "HTTP/1.1 100 Continue\r\n\r\n");
      const auto size = static_cast<size_t>(parse_integer(after(head, "Content-Length: ", "\r")).value_or(0));
      while (in.size() < head.size() + size) {
        if (!receive(fd, in)) return;
      }
      Fault fault;
      locked([&] {
        heads_.push_back(head);
        if (!faults_.empty()) {
          fault = faults_.front();
          faults_.pop_front();
        }
        if (fault.bytes.empty()) fault.bytes = respond(head, in.substr(head.size()));
      });
      if (fault.kind != Fault::kAnswer) fault.bytes.pop_back();
      if (fault.kind != Fault::kLoseAnswer) send(fd, fault.bytes);
      if (fault.kind == Fault::kLoseAnswer || fault.kind == Fault::kCut) ::shutdown(fd, SHUT_RDWR);
    }
  }

  std::string respond(const std::string& head, const std::string& body) {
    if (head.starts_with("GET /b?")) return page(head);
    const std::string key = after(head, " /b/", " ");
    if (key.empty()) return error(404, "NoSuchBucket");
    if (head.starts_with("GET")) return objects_.contains(key) ? answer(200, objects_[key]) : error(404, "NoSuchKey");
    if (head.starts_with("DELETE")) {
      objects_.erase(key);
      return answer(204, "");
    }
    if (objects_.contains(key) && head.find("If-None-Match: *") != std::string::npos) {
      return error(412, "PreconditionFailed");
    }
    objects_[key] = body;
    return answer(200, "");
  }

  std::string page(const std::string& head) const {
    const std::string prefix = after(head, "prefix=", "& ");
    std::string last = std::max(after(head, "start-after=", "& "), after(head, "continuation-token=", "& "));
    std::string xml;
    size_t count = 0;
    for (auto at = objects_.upper_bound(last); at != objects_.end(); ++at) {
      if (!at->first.starts_with(prefix)) continue;
      if (count++ == kPageKeys) {
        xml += fmt::format("<IsTruncated>true</IsTruncated><NextContinuationToken>{}</NextContinuationToken>", last);
        break;
      }
      last = at->first;
      xml += fmt::format("<Contents><Key>{}</Key></Contents>", last);
    }
    return answer(200, "<ListBucketResult>" + xml + "</ListBucketResult>");
  }

  env::Fd listener_;
  uint16_t port_ = 0;
  std::thread acceptor_;
  std::mutex mutex_;
  std::vector<env::Fd> sockets_;
  std::vector<std::thread> threads_;
  std::deque<Fault> faults_;
  std::vector<std::string> heads_;
  std::map<std::string, std::string> objects_;
};

}  // namespace flux::backup::testing
