"""Upgrades from earlier releases; see README.md. The modules use the helpers of tests/cluster."""
import pathlib
import sys

sys.path.append(str(pathlib.Path(__file__).resolve().parent.parent / "cluster"))
