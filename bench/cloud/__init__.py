"""Measures FluxKV with the delays of a cloud. See README.md."""
