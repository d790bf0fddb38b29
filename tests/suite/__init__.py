"""The runner of ./test: tiers.py says what runs, scheduler.py when, and report.py what came of it."""
