"""Seeded upgrades of fresh data, with all nodes stopped in between."""
import dataclasses
import random
import time
import traceback

from .release import CURRENT
from .scenario import Scenario, check_upgrade


def scenario_of(seed, engines):
    rng = random.Random(seed)

    def chance(share):
        return rng.random() < share
    nodes, groups, keyspaces = rng.choice([1, 1, 3]), rng.choice([1, 2, 2, 3, 4]), chance(0.85)
    return Scenario(engines[seed % len(engines)], nodes, groups, keyspaces, folded=keyspaces and chance(0.3),
                    snapshots=chance(0.5), controller_snapshot=chance(0.3), killed=chance(0.5),
                    moving=keyspaces and groups > 1 and chance(0.4),
                    lagging="log" if keyspaces and nodes == 3 and chance(0.5) else "")


def run(old, engines, seeds):
    """Returns whether all rounds have passed."""
    failed, keys = [], 0
    for number, seed in enumerate(seeds, 1):
        scenario, started = scenario_of(seed, engines), time.monotonic()
        traits = [name if value is True else f"{name}={value}" for name, value in dataclasses.asdict(scenario).items()
                  if value]
        print(f"[{number}/{len(seeds)}] seed {seed}: {' '.join(traits)}", flush=True)
        try:
            with scenario.cluster(old) as cluster:
                model = scenario.play(cluster, seed)
                cluster.use(CURRENT)
                check_upgrade(cluster, model, seed)
        except Exception:  # a round may fail in any way
            traceback.print_exc()
            failed.append(seed)
        else:
            keys += model.count()
            print(f"   ok, {model.count()} keys, {time.monotonic() - started:.1f} s", flush=True)
    for seed in failed:
        print(f"FAILED: ./x upgrade {old.name} --rounds 1 --seed {seed} --engine {scenario_of(seed, engines).engine}")
    print(f"{len(seeds) - len(failed)} passed, {len(failed)} failed; {keys} keys compared")
    return not failed
