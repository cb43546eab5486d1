"""The parts of tools/bench-pipeline."""
