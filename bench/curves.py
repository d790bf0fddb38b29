"""Measures how the cost of an operation changes with the number of keys, the size of values, connections, groups,
replicas, workers and the load. Prints a table for each curve, and writes build/curves/curves.json and a page with plots,
build/curves/index.html."""
import argparse
import html
import math
import statistics
import sys

from bench import SYSTEMS, add_options, measure, publish
from systems import Flux, Redis

FLUX, REDIS = "fluxkv-3", "redis-always"
MANY = ["--connections", "64", "--pipeline", "16"]
FIELDS = {"ops": "operations a second", "cpu_us": "us of server CPU for an operation", "p50": "p50, us", "p99": "p99, us",
          "p999": "p99.9, us"}


def fill(system, keys, *flags):
    system.drive(["--load", "--connections", "16", "--pipeline", "16", "--key-space", str(keys), *flags])


def sets_and_gets(options, system, name, x, flags):
    """Yields a line of the plot, a place on its x axis, and the measurement."""
    for kind, reads in (("SET", "0"), ("GET", "1")):
        timed = [*flags, "--read-ratio", reads, "--seconds", str(options.seconds), "--warmup", str(options.warmup)]
        yield f"{name} {kind}", x, measure(system, f"{name} {kind} {x}", timed, options.alone)


def keys(options):
    for name in (FLUX, REDIS):
        with SYSTEMS[name]() as system:
            for count in (10_000, 100_000, 1_000_000, options.keys_max):
                fill(system, count)
                yield from sets_and_gets(options, system, name, count, [*MANY, "--key-space", str(count)])


def value_bytes(options):
    for name in (FLUX, REDIS):
        for size in (16, 128, 1024, 8192, 65536):
            # Not more than the state and the log can hold in a short time.
            flags = ["--value-size", str(size), "--key-space", str(min(100_000, (64 << 20) // size))]
            with SYSTEMS[name]() as system:
                fill(system, *flags[3:], *flags[:2])
                yield from sets_and_gets(options, system, name, size, ["--connections", "64", *flags])


def connections(options):
    for name in (FLUX, REDIS):
        with (Redis(["--appendonly", "yes", "--appendfsync", "always", "--maxclients", "10000"])
              if name == REDIS else SYSTEMS[name]()) as system:
            fill(system, 100_000)
            for count in (1, 4, 16, 64, 256, 1000, 4000, 8000):
                yield from sets_and_gets(options, system, name, count, ["--connections", str(count)])


def groups(options):
    for count in (1, 4, 16, 64, 256):
        with Flux(3, ["--groups", str(count)]) as system:
            fill(system, 100_000)
            yield from sets_and_gets(options, system, FLUX, count, MANY)


def replicas(options):
    for count in (1, 3, 5):
        with Flux(count) as system:  # with a replica on each node
            fill(system, 100_000)
            yield from sets_and_gets(options, system, "fluxkv", count, MANY)


def workers(options):
    for count in (1, 2):
        for nodes in (1, 3):
            with Flux(nodes, ["--workers", str(count), "--groups", str(count)]) as system:
                fill(system, 100_000)
                yield from sets_and_gets(options, system, f"fluxkv-{nodes}", count, MANY)


def load(options):
    """An open loop, at a part of what the system can do with 64 connections."""
    for name in (FLUX, REDIS):
        with SYSTEMS[name]() as system:
            fill(system, 100_000)
            for kind, reads in (("SET", "0"), ("GET", "1")):
                timed = ["--connections", "64", "--read-ratio", reads, "--warmup", str(options.warmup)]
                most = measure(system, name, [*timed, "--seconds", str(options.seconds)], options.alone)["ops"]
                for percent in (20, 50, 80):
                    flags = [*timed, "--rate", str(most * percent / 100), "--seconds", str(2 * options.seconds)]
                    yield f"{name} {kind}", percent, measure(system, f"{name} {kind} {percent} %", flags, options.alone)


# Each with its x axis and what to plot.
CURVES = {
    "keys": (keys, "keys", ("cpu_us", "ops")),
    "values": (value_bytes, "bytes of a value", ("cpu_us", "ops")),
    "connections": (connections, "connections with one request each", ("cpu_us", "ops", "p99")),
    "groups": (groups, "Raft groups", ("cpu_us", "ops")),
    "replicas": (replicas, "replicas", ("cpu_us", "ops")),
    "workers": (workers, "workers of each node", ("cpu_us", "ops")),
    "load": (load, "% of the most operations a second", ("p50", "p99", "p999")),
}


def show(name, lines):
    print(f"\n{CURVES[name][1]:<34}{'':<16}{'ops/s':>9}{'cpu us/op':>11}{'p50 us':>9}{'p99 us':>9}{'p99.9 us':>10}")
    for line, points in lines.items():
        for x, m in points:
            print(f"{x:<34}{line:<18}{m['ops']:>7.0f}{m['cpu_us']:>11.2f}{m['p50']:>9.0f}{m['p99']:>9.0f}{m['p999']:>10.0f}")


def plot(axis, unit, lines):
    """Returns a plot with logarithmic axes. `lines`: for each name, its points."""
    width, height, left, bottom = 460, 260, 60, 30
    points = [point for line in lines.values() for point in line]
    low_x, high_x = min(math.log10(x) for x, _ in points), max(math.log10(x) for x, _ in points)
    low_y, high_y = (f(math.log10(max(y, 0.01)) for _, y in points) for f in (min, max))
    low_y, high_y = math.floor(low_y), math.ceil(high_y + 0.01)

    def at(x, y):
        return (left + (math.log10(x) - low_x) / max(high_x - low_x, 0.1) * (width - left - 10),
                height - bottom - (math.log10(max(y, 0.01)) - low_y) / (high_y - low_y) * (height - bottom - 10))

    parts = [f'<text x="{left}" y="{height - 4}">{html.escape(axis)}</text>']
    for power in range(low_y, high_y + 1):
        _, y = at(10 ** low_x, 10 ** power)
        parts.append(f'<line x1="{left}" x2="{width}" y1="{y:.0f}" y2="{y:.0f}" stroke="#ddd"/>'
                     f'<text x="0" y="{y + 4:.0f}">{10 ** power:g}</text>')
    for x in sorted({x for x, _ in points}):
        parts.append(f'<text x="{at(x, 1)[0] - 8:.0f}" y="{height - 17}" font-size="10">{x:g}</text>')
    legend = []
    for (name, line), colour in zip(lines.items(), ("#1f5fa8", "#6fa8dc", "#b3402a", "#e8a090")):
        path = " ".join(f"{x:.0f},{y:.0f}" for x, y in (at(*point) for point in line))
        parts.append(f'<polyline points="{path}" fill="none" stroke="{colour}" stroke-width="2"/>')
        legend.append(f'<span style="color:{colour}">{html.escape(name)}</span>')
    return (f'<figure><figcaption>{html.escape(unit)}: {", ".join(legend)}</figcaption><svg width="{width}" '
            f'height="{height}" font-size="12" font-family="sans-serif">{"".join(parts)}</svg></figure>')


def page(results, about):
    parts = ['<!doctype html><meta charset="utf-8"><title>FluxKV: curves</title><style>body{font:14px sans-serif;margin:2em}'
             f'figure{{display:inline-block;margin:1em 1em 0 0}}</style><h1>Curves</h1><p>{html.escape(about)}</p>']
    for name, lines in results.items():
        _, axis, fields = CURVES[name]
        parts.append(f"<h2>{html.escape(axis)}</h2>")
        parts += [plot(axis, FIELDS[field], {line: [(x, m[field]) for x, m in points] for line, points in lines.items()})
                  for field in fields]
    return "\n".join(parts) + "\n"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="CURVE", help=f"{', '.join(CURVES)}; default: all")
    parser.add_argument("--keys-max", type=int, default=3_000_000, help="the last point of the curve over keys")
    add_options(parser, seconds=1.5)
    parser.set_defaults(rounds=3)
    options = parser.parse_args()
    if unknown := set(options.names) - set(CURVES):
        parser.error(f"no such curve: {', '.join(sorted(unknown))}; there are {', '.join(CURVES)}")
    taken = {}
    for number in range(options.rounds):
        for name in options.names or CURVES:
            for line, x, measured in CURVES[name][0](options):
                taken.setdefault(name, {}).setdefault(line, {}).setdefault(x, []).append(measured)
        print(f"round {number + 1}/{options.rounds}", file=sys.stderr, flush=True)
    results = {name: {line: [(x, {field: statistics.median(m[field] for m in rounds) for field in FIELDS})
                             for x, rounds in points.items()] for line, points in lines.items()}
               for name, lines in taken.items()}
    for name, lines in results.items():
        show(name, lines)
    about = f"Medians of {options.rounds} rounds of {options.seconds} s"
    publish("curves", {"about": about, "curves": results}, page(results, about))


if __name__ == "__main__":
    main()
