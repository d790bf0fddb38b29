flux_library(api
  SOURCES command_scope.cc copies.cc elements.cc errors.cc eviction.cc feed.cc index.cc key_text.cc keyspace.cc read_codec.cc request_codec.cc request_limits.cc result_codec.cc slot.cc topology.cc upgrade.cc
    feed_stream.cc traffic.cc
  DEPS base
  USES absl::any_invocable absl::inlined_vector)

flux_test(api
  SOURCES api_test.cc codec_test.cc command_scope_test.cc
  DEPS api)
