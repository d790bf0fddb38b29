// Goal: settings mean the same however people spell them and save their files, and variables of other programs stop
// nothing.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "main/command_line.h"
#include "main/gateway_options.h"
#include "main/server_options.h"

namespace flux::main {
namespace {

Result<ServerOptions> server_from(const std::string& file) {
  Settings settings(server_settings());
  FLUX_RETURN_IF_ERROR(settings.read_text(file, "c.yaml"));
  return server_options(settings);
}

TEST(Spelling, each_kind_of_value_reaches_its_parser) {
  const ServerOptions options = server_from(
                                    "Max_Memory: 1.5 gb\nlost-after: 1h30m\nresp-cluster: On\nengine: RocksDB\n"
                                    "max-clients: 1e+06\nlog-level: WARNING\nlisten-http: HTTP://h:1/\n"
                                    "data-dir: >\n  there\n")
                                    .value();
  EXPECT_EQ(options.process.node.memory_bytes_max, 1536_MiB);
  EXPECT_EQ(options.process.node.lost_after.get(), Millis(5'400'000));
  EXPECT_TRUE(options.process.resp_cluster);
  EXPECT_EQ(options.process.node.engine, node::EngineKind::kRocksDb);
  EXPECT_EQ(options.process.connections_max, 1'000'000U);
  EXPECT_EQ(options.log.level, log::Level::kWarn);
  EXPECT_EQ(options.process.listen_http, (env::Address{"h", 1}));
  EXPECT_EQ(options.process.node.data_dir, "there");
}

TEST(Spelling, each_form_of_a_list_founds_the_same_cluster) {
  const std::vector<node::Founder> wanted = {{"n1", {"a", 1}}, {"n2", {"b", 2}}};
  for (const char* list : {"n1=a:1, n2=b:2", "n1 = http://a:1 ,n2= b:2/", "[n1=a:1, n2=b:2]", "\n- n1=a:1\n- n2=b:2",
                           "\n  n1: a:1\n  n2: b:2", "\n- n1: a:1\n- n2: b:2", "|\n  n1=a:1,\n  n2=b:2\n"}) {
    EXPECT_EQ(server_from(std::string("initial-cluster: ") + list).value().process.node.initial_cluster, wanted)
        << list;
  }
  for (const char* bad : {"n1=a:1 n2=b:2", "&all [*all]", "[[[n1=a:1]]]", "[n1=a:1, ~]"}) {
    EXPECT_THAT(server_from(std::string("initial-cluster: ") + bad).status().message(),
                ::testing::HasSubstr("initial-cluster"));
  }
}

TEST(Spelling, an_address_that_asks_for_tls_never_gets_plain_text) {
  EXPECT_THAT(server_from("etcd: https://e:2379").status().message(), ::testing::HasSubstr("needs --etcd-ca"));
  EXPECT_EQ(server_from("etcd: https://e:2379\netcd-ca: f").value().etcd->config.endpoints.at(0).host, "e");
  Settings gateway(gateway_settings());
  gateway.set_flag("upstream", "u=https://h:1");
  EXPECT_THAT(gateway_options(gateway).status().message(), ::testing::HasSubstr("needs --upstream-ca"));
  EXPECT_THAT(server_from("etcd: http://u:secret@e:1").status().message(), Not(::testing::HasSubstr("secret")));
}

TEST(Spelling, variables_of_other_programs_cost_a_warning_at_most) {
  std::vector<std::string> entries = {"FLUXKV_SERVICE_HOST=10.0.0.1", "FLUXKV_PORT=tcp://10.0.0.1:6379",
                                      "FLUXKV_GATEWAY_PORT_80_TCP_PORT=80", "FLUXKV_CDC_PASSWORD=secret",
                                      "FLUXKV_DATA_DIR=there\r"};
  std::vector<char*> environment;
  for (std::string& entry : entries) environment.push_back(entry.data());
  environment.push_back(nullptr);
  Settings settings(server_settings());
  ASSERT_TRUE(settings.read_environment(environment.data()).ok());
  EXPECT_EQ(settings.get("data-dir"), "there");
  ASSERT_EQ(settings.warnings().size(), 1U);
  EXPECT_THAT(settings.warnings()[0],
              AllOf(::testing::HasSubstr("FLUXKV_CDC_PASSWORD"), Not(::testing::HasSubstr("secret"))));
}

TEST(Spelling, an_invisible_mistake_is_named) {
  EXPECT_THAT(server_from("name:\u00A0n1\nworkers: 2\n").status().message(), ::testing::HasSubstr("no-break spaces"));
}

TEST(Spelling, help_and_version_are_words_too) {
  EXPECT_THAT(parse_command_line({"help", "gateway"}).value().text, ::testing::HasSubstr("--rate-shared"));
  EXPECT_EQ(parse_command_line({"version"}).value().text, parse_command_line({"--version"}).value().text);
}

}  // namespace
}  // namespace flux::main
