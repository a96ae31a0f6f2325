"""The converters alone, on one thread and without a node: rows per CPU second."""
import argparse
import json
import subprocess

from measure import figure, levada


def main(options: argparse.Namespace) -> None:
    program = levada.BINARY.with_name("records-bench")
    output = subprocess.run([program, str(options.lines)], check=True, capture_output=True, text=True).stdout
    for line in output.splitlines():
        figure("records", **json.loads(line))
