"""The tables of docs/reference/benchmarks.md, and how long each is measured."""

import ctypes
import re
import shutil
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from benchmarks import alone, compare, fleet, nexmark, security, tails, transactions
from benchmarks.dev import dev, scratch
from benchmarks.figures import Figure, Withheld, spread, table, withheld_cell
from harness.brokers import binary
from harness.processes import INSTALLED, free_address, run

# Markdown, by the name of the marked block that it fills.
Blocks = dict[str, str]
# Room for the logs of `flood` at scale 1, where each of three sides takes 350 MB/s.
FLOOD_GB = 44
IDLE_GROUPS = 10_000


@dataclass(frozen=True)
class Plan:
    """What a section is told."""

    command: str
    scale: float
    commit: str
    host: str

    def scaled(self, amount: int) -> int:
        return max(1, round(amount * self.scale))

    def at_most(self, amount: int) -> int:
        """For warm-ups and inputs, which only a trial shortens."""
        return min(amount, self.scaled(amount))

    def block(self, method: str, *tables: str) -> str:
        return "\n\n".join([f"`{self.command}` at `{self.commit}`: {method}", *tables])


def compared(ours: str, theirs: str, figures: Iterable[Figure]) -> str:
    return table(["", ours, theirs, "ratio", "CPU steal"], map(Figure.cells, figures))


def kafka_version(project: str = "kafka") -> str:
    [jar] = (INSTALLED / project / "jars").glob("kafka-clients-*[0-9].jar")
    return jar.stem.removeprefix("kafka-clients-")


def librdkafka_version() -> str:
    version = ctypes.CDLL("librdkafka.so.1").rd_kafka_version_str
    version.restype = ctypes.c_char_p
    return str(version().decode())


def host(plan: Plan) -> Blocks:
    names = {
        "sync_4k_us_p50": "4 KiB overwritten and synced, us",
        "overwrite_sync_64k_mb_s": "64 KiB overwritten and synced, MB/s",
        "overwrite_sync_1m_mb_s": "1 MiB overwritten and synced, MB/s",
        "sequential_write_mb_s": "a file that grows, MB/s",
        "loopback_rtt_us_p50": "a round trip over loopback, us",
    }
    runs, limits, withheld = plan.scaled(3), [], []
    for _ in range(runs):
        with scratch() as folder:
            during = Withheld()
            probe = tails.highwater(f"bench disk --data-dir {folder} --probe-time 300ms")
            limits.append(probe["limits"])
            withheld.append(during.cores())
    rows = [[name, spread([one[key] for one in limits])] for key, name in names.items()]
    rows.append(["CPU steal", withheld_cell(withheld)])
    java = run("java", "--version").splitlines()[0]
    method = f"{runs} runs of `highwater bench disk`.\nThe host has {plan.host}. Java is {java}."
    return {"host": plan.block(method, table(["limit of the machine", ""], rows))}


def everyday_loads(plan: Plan) -> Blocks:
    free_gb, needed_gb = shutil.disk_usage(INSTALLED).free / 1e9, FLOOD_GB * plan.scale**2
    assert free_gb > needed_gb, f"free {needed_gb - free_gb:.0f} GB more under {INSTALLED}"
    pairs, seconds, warm_up = plan.scaled(5), plan.scaled(4), plan.at_most(compare.JVM_WARM_UP_S)
    loads = [fleet.compare(name, warm_up, seconds, pairs) for name in fleet.LOADS]
    figures = [figure for load in loads for figure in load.figures("kafka")]
    kafka = f"Kafka {kafka_version()}"
    runs = f"{pairs} pairs of {seconds} s with librdkafka {librdkafka_version()}"
    shorter = fleet.LOADS["bulk"].warm_up(warm_up)
    method = f"{runs}.\nEach side first had {warm_up} s of the load, {shorter} s of large batches."
    described = table(["load", ""], ([f"`{name}`", str(it)] for name, it in fleet.LOADS.items()))
    return {"fleet": plan.block(method, described, compared("Highwater", kafka, figures))}


def idle_groups(plan: Plan) -> Blocks:
    program, groups = binary("group_figures"), plan.at_most(IDLE_GROUPS)
    assert program.exists(), f"{program} is missing: build the package highwater-benchmarks"
    with dev(binary("highwater")) as broker:
        count = f"GROUP_FIGURES_GROUPS={groups}"
        output = run("env", count, program, "idle", broker.address, broker.pid, timeout_s=900)
    rows = re.findall(r"(.*): ([\d.]+) % of a core, ([\d.]+) MiB more", output)
    figures = table(["", "% of a core", "memory, MiB more"], rows[1:])
    return {"groups": plan.block("one run of 30 s for each row.", figures)}


def kafkas_clients(plan: Plan) -> Blocks:
    pairs, warm_up = plan.scaled(3), plan.at_most(compare.JVM_WARM_UP_S // 2)
    with (
        scratch() as folder,
        compare.highwater_server(folder, free_address()) as ours,
        compare.kafka_server(folder, *compare.PROMPT_RETENTION) as kafka,
    ):
        figures = {one.name: one for one in compare.with_defaults([ours, kafka], pairs, warm_up)}
    shorter = warm_up * compare.LARGE_BATCHES_SHARE_OF_WARM_UP
    method = (
        f"{pairs} pairs, with librdkafka {librdkafka_version()}.\nKafka first had at least "
        f"{warm_up} s of Java's runs, and {shorter:.0f} s of each kind of librdkafka's."
    )
    sides = "Highwater", f"Kafka {kafka_version()}"
    return {"clients": plan.block(method, compared(*sides, figures.values()))}


def own_client(plan: Plan) -> Blocks:
    runs, seconds = plan.scaled(3), plan.scaled(2)
    measured = alone.one_broker(runs, seconds)
    rows = [[name, f"`{alone.WORKLOADS[name]}`", *cells] for name, cells in measured.items()]
    method = f"{runs} runs of {seconds} s, each after {alone.WARM_UP_S} s of warm-up."
    replicated = compared("3 replicas", "1 replica", alone.three_brokers(runs, seconds))
    return {
        "alone": plan.block(method, table(["", "`bench --embedded`", *alone.COLUMNS], rows)),
        "alone-replicated": plan.block(f"{runs} pairs of {seconds} s.", replicated),
    }


def latency_tails(plan: Plan) -> Blocks:
    runs, seconds = plan.scaled(3), plan.scaled(6)
    cases = [tails.measure(case, runs, seconds) for case in ("steady", "replicated")]
    names = {
        "records/s": "records/s",
        "end to end p50, ms": "p50 ms",
        "end to end p99, ms": "p99 ms",
        "end to end p999, ms": "p99.9 ms",
        "disk p99, ms": "the disk's p99 ms",
        "disk p999, ms": "the disk's p99.9 ms",
        tails.ABOVE_LIMITS: "one record in flight: p50 above a sync and a round trip, us",
    }
    rows = [[name, *(spread(case[key].ours) for case in cases)] for key, name in names.items()]
    rows.append(["CPU steal", *(withheld_cell(case["records/s"].withheld) for case in cases)])
    columns = ["", "`steady`: one broker", "`replicated`: three brokers"]
    return {"tails": plan.block(f"{runs} runs of {seconds} s.", table(columns, rows))}


def transaction_rates(plan: Plan) -> Blocks:
    runs, warm_up = plan.scaled(3), plan.at_most(transactions.WARM_UP_ROUNDS)
    figures = compared("Highwater", "the other side", transactions.compare(runs, warm_up))
    method = f"{runs} runs of 1 s; Java's client and Kafka {kafka_version()} had {warm_up} first."
    return {"transactions": plan.block(method, figures)}


def stream_processing(plan: Plan) -> Blocks:
    program = binary("nexmark")
    assert program.exists(), f"{program} is missing: build the package highwater-benchmarks"
    pairs = plan.scaled(3)
    events = plan.at_most(2_000_000)
    queries = ["q0", "q7", "q8", "q11", "dedup"]
    with scratch() as folder:
        figures = list(nexmark.compare(folder, "streams", pairs, events, queries))
    sides = "`highwater-streams`", f"Kafka Streams {kafka_version('streams')}"
    method = "one pair." if pairs == 1 else f"{pairs} pairs."
    return {"streams": plan.block(method, compared(*sides, figures))}


def tls_and_logins(plan: Plan) -> Blocks:
    pairs = plan.scaled(3)
    with scratch() as folder, security.plain_and_secured(folder) as (plain, secured, _):
        figures = compared("secured", "plain", security.cost_of_tls(plain, secured, pairs))
    return {"security": plan.block(f"{pairs} pairs of {security.RUN_S} s.", figures)}


# The most important first, so that a run which is cut short has those.
SECTIONS: dict[str, Callable[[Plan], Blocks]] = {
    "host": host,
    "fleet": everyday_loads,
    "groups": idle_groups,
    "alone": own_client,
    "clients": kafkas_clients,
    "tails": latency_tails,
    "transactions": transaction_rates,
    "streams": stream_processing,
    "security": tls_and_logins,
}
