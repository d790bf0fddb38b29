"""Valkey and Redis judge what FluxKV's commands and background work cost. See README.md."""
