"""What a feature adds to the CPU of a job, beside the same job without it, at two sizes that are a factor of ten apart.

`growth` is the cost of a unit at the large size over that at the small one. Above 1, a cost grows faster than its work.
`--features` selects rows, and `--feature-inputs` the inputs of those that copy a database."""
import argparse
import dataclasses
import functools
from collections.abc import Callable

from cost_parts import Sides, cpu_of, cpu_of_each, print_sides
from deployments import (
    Deployment,
    Pipeline,
    bucket,
    deployed,
    libraries,
    mariadb_tables,
    postgres_tables,
)
from operation_costs import OPERATIONS
from shape_parts import ROW, scaled

BUSY_TABLES = 20
LIVE_SECONDS = 5
WIDE_KINDS = [("int", "g % 977"), ("text", "'value ' || g % 5003"), ("numeric(12, 2)", "g / 7.0"), ("timestamptz", "to_timestamp(g * 61)"),
              ("bool", "g % 3 = 0")]
WIDE_COLUMNS = 100
# Each input prepares the database, and returns the work that is measured.
Work = Callable[[], None]


def first_read(pipeline: Pipeline) -> None:
    pipeline.start()
    pipeline.wait_until_fresh()


def many_tables(pipeline: Pipeline, tables: int) -> Work:
    """The first read of tables with ten rows."""
    pipeline.run.create_distinct_tables(tables, 10)
    return functools.partial(first_read, pipeline)


def wide_rows(pipeline: Pipeline, rows: int) -> Work:
    """The first read of one table with a hundred columns."""
    kinds = WIDE_KINDS * (WIDE_COLUMNS // len(WIDE_KINDS))
    columns = ", ".join(f"c{number} {kind}" for number, (kind, _) in enumerate(kinds))
    fill = f"INSERT INTO {{t}} SELECT g, {', '.join(value for _, value in kinds)} FROM generate_series(1, {rows}) g"
    pipeline.run.create_tables(1, fill, "ANALYZE {t}", columns=f"(id bigint PRIMARY KEY, {columns})")
    return functools.partial(first_read, pipeline)


def start_busy_tables(pipeline: Pipeline) -> None:
    pipeline.run.create_distinct_tables(BUSY_TABLES, 1)
    first_read(pipeline)

    # The first change of each table registers its schemas.
    pipeline.run.update(BUSY_TABLES, BUSY_TABLES)
    pipeline.wait_until_fresh()


def live_changes(pipeline: Pipeline, changes: int) -> Work:
    """One-row transactions over twenty tables, as they are committed. The size sets their rate."""
    def work() -> None:
        pipeline.run.update(BUSY_TABLES, changes, changes / LIVE_SECONDS)
        pipeline.wait_until_fresh()

    start_busy_tables(pipeline)
    return work


def backlog(pipeline: Pipeline, changes: int) -> Work:
    """One-row transactions over twenty tables, which were committed while the source was stopped."""
    def work() -> None:
        pipeline.run.node.resume_source()
        pipeline.wait_until_fresh()

    start_busy_tables(pipeline)
    pipeline.run.node.stop_source()

    inserts = " ".join(f"INSERT INTO shop.t{table} SELECT {ROW}; COMMIT;" for table in range(BUSY_TABLES))
    pipeline.run.database.run([f"DO $$ BEGIN FOR g IN 2..{changes // BUSY_TABLES + 1} LOOP {inserts} END LOOP; END $$"])
    return work


@dataclasses.dataclass(frozen=True)
class Input:
    unit: str
    small_size: int
    prepare: Callable[[Pipeline, int], Work]


INPUTS = {"tables": Input("table", 50, many_tables), "live": Input("change", 500, live_changes),
          "backlog": Input("change", 10_000, backlog), "wide": Input("row", 2000, wide_rows)}

DEPLOYMENTS = {
    "plain": Deployment(),
    "cluster": Deployment(nodes=3),
    "cluster-tls": Deployment(nodes=3, has_cluster_tls=True),
    "database-tls": Deployment(has_database_tls=True),
    "process": Deployment(placement="process"),
    "dylib": Deployment(placement="dylib"),
    "json-schema": Deployment(has_json_schema=True),
    "bucket": Deployment(bucket),
    "postgres": Deployment(postgres_tables),
    "mariadb": Deployment(mariadb_tables),
}
# The deployment that each feature is compared with.
PEERS = {"cluster": "plain", "cluster-tls": "cluster", "database-tls": "plain", "process": "plain", "dylib": "plain", "json-schema": "plain",
         "bucket": "plain", "mariadb": "postgres"}
ROWS = [*PEERS, *OPERATIONS]


@functools.cache
def job_seconds(deployment: str, input_name: str, units: int) -> dict[str, float]:
    """The CPU for a unit, by the step. The nodes `copy` it, the `target` is an SQL server, and the nodes then `verify` the copy."""
    with deployed(DEPLOYMENTS[deployment]) as pipeline:
        clocks = {"copy": pipeline.cpu_seconds} | ({"target": pipeline.target.server_cpu} if pipeline.target.server_cpu else {})
        work = INPUTS[input_name].prepare(pipeline, units)
        seconds = dict(zip(clocks, cpu_of_each(work, clocks.values()), strict=True))

        # The command fails unless the copy is equal.
        seconds["verify"] = cpu_of(lambda: pipeline.run.node.command("verify", "lake"), pipeline.cpu_seconds)
        return {step: total / units for step, total in seconds.items()}


def job_steps(feature: str, input_name: str, units: int) -> dict[str, Sides]:
    own = job_seconds(feature, input_name, units)
    peer = job_seconds(PEERS[feature], input_name, units)
    return {step: {"own": own[step], PEERS[feature]: peer[step]} for step in own}


def print_sizes(labels: dict[str, object], small: int, measure: Callable[[int], dict[str, Sides]]) -> None:
    at_small = measure(small)
    at_large = measure(10 * small)

    for step, sides in at_small.items():
        growth = at_large[step]["own"] / sides["own"]
        print_sides("feature-costs", labels | {"step": step, "units": small}, sides)
        print_sides("feature-costs", labels | {"step": step, "units": 10 * small}, at_large[step], growth=round(growth, 2))


def main(options: argparse.Namespace) -> None:
    for feature in options.features:
        if operation := OPERATIONS.get(feature):
            print_sizes({"feature": feature, "unit": operation.unit}, scaled(operation.small_size, options.feature_size), operation.measure)
        elif DEPLOYMENTS[feature].placement and not libraries():
            print(f"skipped {feature}: there is no liblevada_connector_*.so beside the binary", flush=True)
        else:
            for name in options.feature_inputs:
                labels: dict[str, object] = {"feature": feature, "input": name, "unit": INPUTS[name].unit}
                print_sizes(labels, scaled(INPUTS[name].small_size, options.feature_size), functools.partial(job_steps, feature, name))
