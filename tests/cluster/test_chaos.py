"""Goal: `fluxctl chaos`, which everybody can run, finds no wrong answer, and all its faults work."""
import subprocess

from cluster import BIN


def test_chaos_finds_no_wrong_answer():
    """`fluxctl chaos` with all its faults. Without network namespaces, it cannot cut links."""
    for engine, tls in (("memory", []), ("rocksdb", ["--tls"])):
        for faults in ("kill,pause,cut,reshape", "kill,pause,reshape"):
            done = subprocess.run([BIN / "fluxctl", "chaos", "--seconds", "8", "--groups", "3", "--engine", engine,
                                   "--faults", faults, "--quiet", *tls], capture_output=True, text=True, timeout=120)
            if "network namespaces" not in done.stderr:
                break
            print("   links cannot be cut here")
        print("   " + done.stdout.strip().replace("\n", "\n   "))
        assert done.returncode == 0, done.stderr
        assert "linearizable" in done.stdout


def test_chaos_tears_no_transaction():
    for engine in ("memory", "rocksdb"):
        done = subprocess.run([BIN / "fluxctl", "chaos", "--transactions", "--seconds", "6", "--engine", engine, "--quiet"],
                              capture_output=True, text=True, timeout=120)
        print("   " + done.stdout.strip().replace("\n", "\n   "))
        assert done.returncode == 0 and "the bank has 5000 of 5000" in done.stdout, done.stderr
