"""The parts of tools/bench-load."""
