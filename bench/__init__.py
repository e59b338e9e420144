"""Benchmarks of this project, and of other systems for comparison. Nothing here ships."""
