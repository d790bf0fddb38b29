#!/usr/bin/env bash
# The entry point for developers. Run it without arguments for the list of commands.
set -euo pipefail
cd "$(dirname "$0")"
root=$PWD
# The first folder is that of scripts/get-toolchain. Sanitizers need the symbolizer from the last, to print function names.
export PATH="$PWD/build/toolchain/bin:$PATH:/usr/lib/llvm-22/bin"

# Compilers and linters spend much time in malloc. With jemalloc and huge pages, Clang takes a seventh less.
with_jemalloc=(env LD_PRELOAD=libjemalloc.so.2 "MALLOC_CONF=thp:always,dirty_decay_ms:-1")

usage() {
  cat <<'TEXT'
Usage: ./x COMMAND [ARGUMENTS]

  build [PRESET] [TARGET...]  build with a preset: release (default), dev, clang, asan, tsan
  programs [TARGET...]        build fluxkv and fluxctl in build/release, for use: warnings are no errors
  configure [PRESET]          only prepare build/PRESET, with its compile_commands.json
  test [PRESET] [PATTERN]     build a preset (default dev) and run its unit tests that match a pattern
  cluster [PATTERN]           run the multi-process tests on the release build
  interop [PATTERN]           run the tests with programs from conda-forge; needs micromamba
  containers [PATTERN]        run the image, the stack and the package under Docker and systemd in a virtual machine
  upgrade COMMIT [--rounds N] [--bin DIR]  build an earlier commit and upgrade its cluster to this tree; upgrade --help
  redis-suites CHECKOUT [SUITE...]  run the test suites of a checkout of Redis 7.0.15 against FluxKV and redis-server
  sim [OPTIONS]               run whole clusters in simulation: --seeds N --from S, --seed S --trace; sim --help
  sim --planted [NAME...]     switch on known bugs, one at a time, and count the seeds until each is found
  mutate --seed S             change random lines of the product, and say which test notices each; mutate --help
  bench [NAME]                measure against redis-server and etcd; NAME: a load, bars, curves, failover, million, moves,
                              scaling, scan, groups, tls, doors, feeds, sinks, gateway, programs, transactions, backup,
                              indexes, replicas, console, peers, shapes, types, eviction, quotas, import, steady, nodes,
                              etcd, headlines, cloud, container, large, compact, documents, search
  compare [--minutes N]       draw commands and background work, and print those that cost most beside Valkey; compare --help
  fuzz [TARGET] [SECONDS] [SEED]  run one libFuzzer target, resp_differential (compares answers with redis-server), or
                              "all" (default), 30 seconds each; with new inputs every time, or with those of SEED
  fmt [--check]               format the sources, or list those that are not formatted
  tidy [FILE...]              clang-tidy over the sources: see .clang-tidy
  lint                        linters and type checker over all files that scripts/lint-exempt.txt does not list
  house                       check folders, dependencies and names, and that the tests named in the documents exist
  reference [--check]         write the generated pages, man pages and shell completion, or list those that are stale
  package [--quick]           make the Debian packages and the tarball, in build/package; --quick: without a profile
  install                     install all Debian packages that these commands need

Warnings are errors, except for programs and package. FLUX_WERROR=OFF in the environment allows them in a release build.
TEXT
}

# ./run needs no packages for tests, so a build directory may be older than they are.
configure() {
  local output step=(cmake --preset "$1")
  if [ "build/$1/build.ninja" -nt CMakePresets.json ] && ! grep -qs '^GTest_DIR:.*NOTFOUND' "build/$1/CMakeCache.txt"; then
    step=(ninja -C "build/$1" build.ninja)
  fi
  output=$("${step[@]}" 2>&1) || { echo "$output" >&2; exit 1; }
  sed -n '/^CMake Warning at cmake\/rocksdb/,/^$/p' <<<"$output" >&2
}
build() {
  local preset=$1; shift
  configure "$preset"
  # One target per argument; without arguments all targets.
  "${with_jemalloc[@]}" cmake --build --preset "$preset" ${1:+--target "$@"}
  [ "${FLUX_WERROR:-ON}" = OFF ] || scripts/check-warnings "build/$preset" "$@"
}
programs() { FLUX_WERROR=OFF build release fluxkv fluxctl "$@"; }
fuzz_targets() {
  configure asan
  ninja -C build/asan -t targets all | sed -n 's/^bin\/\([a-z0-9_]*_fuzz\): .*/\1/p'
}
# fuzz TARGET|all SECONDS [SEED]: after a failure the other targets still run.
fuzz() {
  local targets=$1 seconds=$2 seed=${3:-} target failed=()
  if [ "$targets" = all ] || [ "$targets" = resp_differential ]; then
    build release fluxkv
    printf '== resp_differential, %s s\n' "$seconds"
    /usr/bin/python3 tests/differential/resp_differential.py --seconds "$seconds" ${seed:+--from "$seed"} ||
      failed+=(resp_differential)
    [ "$targets" = all ] || { [ ${#failed[@]} -eq 0 ]; return; }
  fi
  [ "$targets" != all ] || targets=$(fuzz_targets)
  # shellcheck disable=SC2086  # a word per target
  build asan $targets
  for target in $targets; do scripts/fuzz "$target" "$seconds" "$seed" || failed+=("$target"); done
  [ ${#failed[@]} -eq 0 ] || { echo "FAILED: ${failed[*]}"; return 1; }
  echo "ok: $(wc -w <<<"$targets") fuzz targets, $seconds s each"
}
sources() { git ls-files '*.cc' '*.h'; }

command=${1:-help}
shift || true
case "$command" in
  configure) configure "${1:-release}" ;;
  build) preset=${1:-release}; shift || true; build "$preset" "$@" ;;
  programs) programs "$@" ;;
  test)
    preset=${1:-dev}
    scripts/install-packages @build @test
    build "$preset"
    ctest --test-dir "build/$preset" --output-on-failure --no-tests=error -j2 ${2:+-R "$2"} ;;
  cluster)
    scripts/install-packages @build @test
    build release cluster_programs
    exec /usr/bin/python3 tests/cluster/run.py ${1:+"$1"} ;;
  interop)
    command -v micromamba >/dev/null ||
      { echo "x: these tests install programs from conda-forge with micromamba, which is not in PATH" >&2; exit 2; }
    scripts/install-packages @build @test @interop
    [ -n "${FLUX_BIN:-}" ] || build release fluxkv fluxctl
    exec /usr/bin/python3 tests/cluster/run.py --folder=tests/interop "$@" ;;
  containers)
    scripts/install-packages @build @package @containers
    [ -n "${FLUX_BIN:-}" ] || programs
    exec /usr/bin/python3 tests/cluster/run.py --folder=tests/containers "$@" ;;
  reference)
    [ -n "${FLUX_BIN:-}" ] || build release fluxkv fluxctl
    PYTHONPATH=scripts exec /usr/bin/python3 -m reference "$@" ;;
  package)
    [[ $* = "" || $* = --quick ]] || { usage >&2; exit 2; }
    scripts/install-packages @build @package
    programs
    [ $# -eq 0 ] || exec scripts/package build/release build/package
    scripts/optimize
    exec scripts/package build/release build/package build/optimized/bin/fluxkv ;;
  upgrade)
    cd "$OLDPWD"  # --bin may be a relative path
    PYTHONPATH="$root/tests" exec /usr/bin/python3 -m upgrade.main "$@" ;;
  redis-suites)
    [ $# -gt 0 ] || { usage >&2; exit 2; }
    checkout=$(cd "$OLDPWD" && realpath "$1"); shift
    scripts/install-packages tcl
    [ -n "${FLUX_BIN:-}" ] || build release fluxkv
    exec /usr/bin/python3 tests/redis_suites/run.py "$checkout" "$@" ;;
  sim)
    if [ "${1:-}" = --planted ]; then shift; exec /usr/bin/python3 sim/planted.py "$@"; fi
    # The release build is the fastest, and it checks the invariants of every core, too.
    build release fluxsim
    [ $# -gt 0 ] || set -- --seeds 500
    exec build/release/bin/fluxsim "$@" ;;
  compare)
    scripts/install-packages @build @test
    [ -n "${FLUX_BIN:-}" ] || build release fluxkv fluxctl slow_disk
    PYTHONPATH=bench exec /usr/bin/python3 -m compare "$@" ;;
  mutate) PYTHONPATH=tests exec /usr/bin/python3 -m mutate "$@" ;;
  bench)
    scripts/install-packages @build @test @bench
    build release fluxkv fluxctl grpc_load etcd_load http_echo relay slow_disk rocks_scan read_history
    case "${1:-}" in
      programs) exec ./x compare --only 'in (MULTI|a script)' --minutes 5 ;;
      shapes) exec ./x compare --only 'on a string of|^PUBLISH' --minutes 5 ;;
      cloud) shift; PYTHONPATH=bench exec /usr/bin/python3 -m cloud "$@" ;;
      types) shift; exec /usr/bin/python3 bench/data_types.py "$@" ;;
      large) shift; exec /usr/bin/python3 bench/large_store.py "$@" ;;
      compact) exec /usr/bin/python3 bench/compact.py ;;
      nodes) shift; exec /usr/bin/python3 bench/many_nodes.py "$@" ;;
      etcd) shift; exec /usr/bin/python3 bench/etcd_door.py "$@" ;;
      import) shift; exec /usr/bin/python3 bench/imports.py "$@" ;;
      search) shift; scripts/install-packages python3-numpy redis-redisearch; exec /usr/bin/python3 bench/search.py "$@" ;;
      headlines|container|bars|curves|failover|million|moves|scaling|scan|groups|tls|doors|feeds|sinks|gateway|transactions|indexes|documents|backup|replicas|console|peers|eviction|quotas|steady) script=$1; shift; exec /usr/bin/python3 "bench/$script.py" "$@" ;;
      *) exec /usr/bin/python3 bench/bench.py "$@" ;;
    esac ;;
  fuzz)
    if [ "${1:-}" = --list ]; then fuzz_targets; exit; fi
    fuzz "${1:-all}" "${2:-30}" "${3:-}" ;;
  fmt)
    if [ "${1:-}" = --check ]; then sources | xargs clang-format-22 --dry-run --Werror; else sources | xargs clang-format-22 -i; fi
    scripts/install-node-packages console
    git ls-files {console,tests/console}/'*.'{js,ts,tsx,css} |
      xargs console/node_modules/.bin/prettier --config console/package.json --log-level warn "${1:---write}" ;;
  tidy)
    build clang generated_sources
    # Tests are left out. The headers that they include are checked with the other sources.
    files=${*:-$(git ls-files 'src/*.cc' | grep -v -e '_\(fuzz\|test\|bench\)\.cc$' -e /testing/)}
    # shellcheck disable=SC2086  # a word per file
    printf '%s\n' $files | timeout 3600 xargs -P"$(nproc)" -n4 clang-tidy-22 --quiet -p build/clang
    echo "ok: $(wc -w <<<"$files") files are tidy" ;;
  lint)
    build clang generated_sources
    scripts/install-node-packages console
    exec "${with_jemalloc[@]}" /usr/bin/python3 scripts/lint.py ;;
  house) /usr/bin/python3 tests/house_test.py && /usr/bin/python3 sim/planted.py --check && exec /usr/bin/python3 tests/names_test.py ;;
  install) exec scripts/install-packages ;;
  help|-h|--help) usage ;;
  *) echo "x: there is no command '$command'" >&2; usage >&2; exit 2 ;;
esac
