#!/usr/bin/env bash
# The entry point for developers. Run it without arguments for the list of commands.
set -euo pipefail
cd "$(dirname "$0")"
root=$PWD
# Sanitizers need the symbolizer from here, to print function names.
export PATH="$PATH:/usr/lib/llvm-19/bin"

usage() {
  cat <<'TEXT'
Usage: ./x COMMAND [ARGUMENTS]

  build [PRESET] [TARGET...]  build with a preset: release (default), dev, clang, asan, tsan
  test [PRESET] [PATTERN]     build a preset (default dev) and run its unit tests that match a pattern
  cluster [PATTERN]           run the multi-process tests on the release build
  upgrade COMMIT [--rounds N] [--bin DIR]  build an earlier commit and upgrade its cluster to this tree; upgrade --help
  redis-suites CHECKOUT [SUITE...]  run the test suites of a checkout of Redis 7.0.15 against FluxKV and redis-server
  sim [OPTIONS]               run whole clusters in simulation: --seeds N --from S, --seed S --trace; sim --help
  sim --planted [NAME...]     apply known bugs to a copy of the tree, and count the seeds until each is found
  bench [NAME]                measure against redis-server and etcd; NAME: a load, bars, curves, failover, million, moves,
                              scaling, scan, groups, tls, doors, feeds, sinks, gateway
  fuzz [TARGET] [SECONDS] [SEED]  run one libFuzzer target, resp_differential (compares answers with redis-server), or
                              "all" (default), 30 seconds each; with new inputs every time, or with those of SEED
  fmt [--check]               format the sources, or list those that are not formatted
  tidy [FILE...]              clang-tidy over the sources: see .clang-tidy
  lint                        linters and type checker over all files that scripts/lint-exempt.txt does not list
  house                       check folders, dependencies and names, and that the tests named in the documents exist
  install                     install the Debian packages that are missing
TEXT
}

configure() { [ -f "build/$1/build.ninja" ] || cmake --preset "$1" >"build-$1.log" 2>&1 || { cat "build-$1.log"; exit 1; }; rm -f "build-$1.log"; }
build() {
  local preset=$1; shift
  configure "$preset"
  # One target per argument; without arguments all targets.
  if [ $# -eq 0 ]; then cmake --build --preset "$preset"; else cmake --build --preset "$preset" --target "$@"; fi
}
# fuzz TARGET|all SECONDS [SEED]: runs each target with its seeds (tests/fuzz/TARGET) and the inputs found by earlier runs.
# Failing inputs are stored and listed, and the other targets still run.
fuzz() {
  local targets=$1 seconds=$2 seed=${3:-} target corpus failed=() differential=
  if [ "$targets" = all ] || [ "$targets" = resp_differential ]; then
    build release fluxkv
    printf '== resp_differential, %s s\n' "$seconds"
    /usr/bin/python3 tests/differential/resp_differential.py --seconds "$seconds" ${seed:+--from "$seed"} || differential=failed
    [ "$targets" = all ] || { [ -z "$differential" ]; return; }
  fi
  configure asan
  [ "$targets" != all ] || targets=$(ninja -C build/asan -t targets all | sed -n 's/^bin\/\([a-z0-9_]*_fuzz\): .*/\1/p')
  # shellcheck disable=SC2086  # a word per target
  cmake --build --preset asan --target $targets
  mkdir -p build/fuzz/failures
  for target in $targets; do
    corpus=("build/fuzz/corpus/$target")
    mkdir -p "${corpus[0]}"
    [ ! -d "tests/fuzz/$target" ] || corpus+=("tests/fuzz/$target")
    printf '== %s, %s s\n' "$target" "$seconds"
    timeout $((seconds + 120)) "build/asan/bin/$target" -max_total_time="$seconds" ${seed:+-seed="$seed"} -timeout=20 -rss_limit_mb=4096 -print_funcs=0 \
      -verbosity=0 -artifact_prefix="build/fuzz/failures/$target-" "${corpus[@]}" || failed+=("$target")
  done
  if [ ${#failed[@]} -eq 0 ] && [ -z "$differential" ]; then
    printf 'ok: %s\n' "$(wc -w <<<"$targets") fuzz targets, $seconds s each"
    return
  fi
  [ -z "$differential" ] || printf 'FAILED: resp_differential, see its output above\n'
  for target in "${failed[@]}"; do
    printf 'FAILED: %s. Failing inputs, newest first; run one again with build/asan/bin/%s PATH\n' "$target" "$target"
    find build/fuzz/failures -name "$target-*" -printf '%T@ %p\n' | sort -rn | sed 's/^[^ ]* /  /' | head -n 5
  done
  return 1
}
sources() { git ls-files '*.cc' '*.h'; }

command=${1:-help}
shift || true
case "$command" in
  build) preset=${1:-release}; shift || true; build "$preset" "$@" ;;
  test)
    preset=${1:-dev}
    build "$preset"
    ctest --test-dir "build/$preset" --output-on-failure -j2 ${2:+-R "$2"} ;;
  cluster)
    build release cluster_programs
    exec /usr/bin/python3 tests/cluster/run.py ${1:+"$1"} ;;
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
  bench)
    build release fluxkv fluxctl grpc_load http_echo slow_sync rocks_scan read_history
    case "${1:-}" in
      bars|curves|failover|million|moves|scaling|scan|groups|tls|doors|feeds|sinks|gateway|programs) script=$1; shift; exec /usr/bin/python3 "bench/$script.py" "$@" ;;
      *) exec /usr/bin/python3 bench/bench.py "$@" ;;
    esac ;;
  fuzz)
    fuzz "${1:-all}" "${2:-30}" "${3:-}" ;;
  fmt)
    if [ "${1:-}" = --check ]; then sources | xargs clang-format-19 --dry-run --Werror; else sources | xargs clang-format-19 -i; fi ;;
  tidy)
    build clang commit_header
    # Tests are left out. The headers that they include are checked with the other sources.
    files=${*:-$(git ls-files 'src/*.cc' | grep -v -e '_\(fuzz\|test\|bench\)\.cc$' -e /testing/)}
    # shellcheck disable=SC2086  # a word per file
    printf '%s\n' $files | timeout 3600 xargs -P"$(nproc)" -n4 clang-tidy-19 --quiet -p build/clang
    echo "ok: $(wc -w <<<"$files") files are tidy" ;;
  lint)
    build clang commit_header
    exec /usr/bin/python3 scripts/lint.py ;;
  house) /usr/bin/python3 tests/house_test.py && /usr/bin/python3 sim/planted.py --check && exec /usr/bin/python3 tests/names_test.py ;;
  install) exec scripts/install-packages ;;
  help|-h|--help) usage ;;
  *) echo "x: there is no command '$command'" >&2; usage >&2; exit 2 ;;
esac
