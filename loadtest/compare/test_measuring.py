"""Small runs of million.py, outages.py, scale_out.py, train.py, pipeline.py, soak.py and bench.py with the programs in $BIN (`make test-measuring`). No test judges a time."""

import argparse
import dataclasses
import json
import os
import subprocess
import tempfile
import unittest
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest import mock
from xml.etree import ElementTree

import bench
import bench_cluster
import bench_fleet
import bench_manual
import bench_streams
import bench_tables
import command
import disaster
import host
import million_fleet
import outages_rows
import outages_run
import pipeline
import soak
import throttle
from bench_tables import Target, row, scaled_row
from million_cut import Result

BIN = command.ROOT / os.environ.get("BIN", "target/debug")


class Runs(unittest.TestCase):
    def setUp(self) -> None:
        self.out = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def script(self, line: str, exit_code: int | None = 0) -> None:
        """Runs a script, which must leave no data; `None` allows it to fail. Its generators hold its standard error, so they have ended, too."""
        name, *flags = line.split()
        with tempfile.TemporaryDirectory() as data:
            done = subprocess.run([str(Path(__file__).with_name(name)), "--bin", str(BIN), "--out", str(self.out), *flags],
                                  env=os.environ | {"TMPDIR": data}, capture_output=True, text=True, timeout=900)
            self.assertIn(done.returncode, (0, 1) if exit_code is None else (exit_code,), done.stdout + done.stderr)
            self.assertEqual(os.listdir(data), [])

    def plan(self) -> str:
        return subprocess.check_output([BIN / "heronry-loadtest", "plan", "--devices", "9", "--measurements", self.out / "measured.json"], text=True)

    def test_half_of_the_sessions_are_cut_and_get_what_they_missed(self) -> None:
        self.script("million.py --cut --sessions 240 --per-edge 100 --idle-seconds 0")
        result = json.loads((self.out / "million.json").read_text())
        self.assertEqual((result["edges"], result["resumed"], result["waiting"]), (3, 120, 15))
        self.assertEqual((result["counts"]["connected"], result["counts"]["missing"]), (240, 0))
        page = (self.out / "million.html").read_text()
        plot = ElementTree.fromstring(page[page.index("<svg"):page.index("</svg>")] + "</svg>")
        self.assertGreaterEqual(len(plot.findall(".//circle")), 3)
        self.assertIn("make million, 240 sessions", self.plan())

    def test_the_stream_has_every_reading_although_a_core_is_killed(self) -> None:
        self.script("million.py --sessions 40 --tls-sessions 20 --per-edge 20 --shards 3 --idle-seconds 0 --interval 1 --reports 3 --wait-max 600")
        figures = json.loads((self.out / "million.json").read_text())["figures"]
        self.assertGreaterEqual(int(figures["records in the stream"]), 120)
        self.assertEqual((figures["records in the stream"], figures["sockets that closed"]), (figures["readings acknowledged"], "0"))
        self.assertIn("Acknowledgement, ms", (self.out / "million.html").read_text())
        self.assertIn("record in a stream", self.plan())
        self.assertIn("readings a second before the kill", figures)

    def test_a_run_stops_at_its_memory_limit_and_still_reports(self) -> None:
        self.script("million.py --sessions 2 --idle-seconds 0 --memory-gib 0.001", exit_code=1)
        page = (self.out / "million.html").read_text()
        self.assertIn("Stopped early: the run uses", page)
        self.assertIn("0 devices connected", page)

    def test_every_outage_has_its_row_and_a_dead_machine_loses_nothing(self) -> None:
        # Whether a starved node is taken for dead depends on how busy this machine is.
        self.script("outages.py --setups both --devices 40 --interval 2 --probes 2 --shards 3 --pauses 0.2 --limited-seconds 2 --grace 5 --wait-max 600",
                    exit_code=None)
        result, = json.loads((self.out / "outages.json").read_text())
        self.assertEqual((result["stopped"], len(result["rows"])), (None, 7))
        self.assertEqual([it["failures"] for it in result["rows"][-2:]], [[], []])
        self.assertGreater(sum(result["closes"].values()), 0)

    def test_failovers_starts_and_memory_each_get_their_rows(self) -> None:
        # The ratios of such small fleets are noise, so a target may be missed.
        self.script("failover.py --few 20 --devices 40 --million 40 --offline 100", exit_code=None)
        self.assertEqual(len([line for line in (self.out / "failover.md").read_text().splitlines() if "≤" in line]), 7)

    def test_scale_out_grows_a_cluster_and_accounts_for_each_process(self) -> None:
        self.script("scale_out.py --cores 3 4 --sessions 40 --pairs 5 --rate 20 --seconds 1")
        three, four = json.loads((self.out / "scale-out.json").read_text()).values()
        self.assertEqual([(phase["operations"], len(phase["edge_seconds"]), len(phase["core_seconds"])) for phase in three["phases"]],
                         [(32, 2, 3), (80, 2, 3), (40, 2, 3)])
        self.assertEqual([(size["shards"], len(size["paced"]["busy"])) for size in (three, four)], [(9, 3), (18, 4)])
        for part in ("3 cores, 40 sessions", "MQTT login", "CPU by number of cores"):
            self.assertIn(part, self.plan())

    def test_the_load_for_the_execution_profile_is_carried(self) -> None:
        self.script("train.py --seconds 0.3 --devices 40")

    def test_every_acknowledged_reading_is_one_row_although_all_parts_are_killed(self) -> None:
        self.script("pipeline.py --devices 100 --interval 0.2")

    def test_a_short_soak_loses_nothing_and_sees_the_disk_fill(self) -> None:
        self.script("soak.py --minutes 1 --devices 40 --interval 2 --fault-minutes 0.1 --seed 1", exit_code=1)
        result = soak.Result(**json.loads((self.out / "soak.json").read_text()))
        self.assertEqual(result.failures, [])
        self.assertGreater(min(result.counts["rows"], result.counts["delivered"], len(result.faults)), 0)
        self.assertIn(soak.DISK, result.rising())


class Scenarios(unittest.TestCase):
    def setUp(self) -> None:
        size = bench.Size(warm_up=0, duration=1, overload=1, settle=0, watch=0.1, idle_sessions=10, pairs=2, publishers=4,
                          subscribers=(3,), audience=20, backlog=1200, mqtt_pairs=2, sensors=6, bridge_topics=5, quiet=1,
                          records=2000, devices=40)
        self.bench = bench.Bench(argparse.Namespace(bin=BIN), size)

    def test_mqtt_clients_work_with_mosquitto(self) -> None:
        self.assertGreater(self.bench.fanout("mosquitto", 3)["messages"], 3)
        self.assertGreater(self.bench.publishes("mosquitto-persistent")["messages"], 4)
        self.assertEqual(self.bench.idle("mosquitto", "direct")["sessions"], 10)

    def test_the_relay_notifies_all_subscribers(self) -> None:
        self.assertGreater(self.bench.fanout("relay", 3)["notifications"], 3)

    def test_mqtt_clients_work_with_heronry(self) -> None:
        self.assertGreater(self.bench.idle("mqtt", "direct")["server"]["anonymous_bytes"], 0)

    def test_mqtt_rows_are_measured_without_a_loss_and_in_order(self) -> None:
        self.bench.timing = "--warm-up 0 --duration 0.5"
        table = bench_tables.mqtt(self.bench, ["qos0-bridge", "qos0-five", "qos1-shared", "qos1-five"])
        self.assertNotIn(bench_tables.FAILED, table)
        self.assertIn("`keep = 0`", table)
        self.assertEqual({result["missing"] for result in self.bench.results.values()}, {0})

    def test_a_pair_talks_beside_a_fanout_and_a_backlog(self) -> None:
        result = self.bench.bystander()
        self.assertGreater(min(result["alone"]["count"], result["beside_fanout"]["count"], result["backlog_seconds"]), 0)

    def test_a_stream_is_consumed_replayed_and_written_to_postgresql(self) -> None:
        self.assertNotIn(bench_tables.FAILED, bench_streams.table(self.bench))

    def test_the_log_entries_of_a_cluster_are_counted(self) -> None:
        self.assertGreater(self.bench.log_entries("mqtt-cluster")["entries_per_message"], 0.5)

    def test_a_cluster_is_measured_beside_an_older_build(self) -> None:
        self.bench.rows = bench_cluster.Rows(cores=(1,), rates=(100,), pairs=4, seconds=1, old=BIN / "heronry")
        table = bench_cluster.table(self.bench)
        self.assertNotIn(bench_tables.FAILED, table)
        self.assertIn("CPU over that of the older build", table)

    def test_a_fleet_is_measured_at_three_nodes_and_while_one_is_killed(self) -> None:
        self.bench.rows = bench_cluster.Rows(seconds=1)
        with mock.patch.object(bench_fleet, "RATES", (50, 0)):
            for table in bench_fleet.messages_table, bench_fleet.stanzas_table, bench_fleet.failover_table:
                self.assertNotIn(bench_tables.FAILED, table(self.bench))

    def test_every_publish_of_an_overload_is_accounted_for(self) -> None:
        result = self.bench.overload("xmpp-early")
        self.assertEqual([phase["missing"] for phase in result["phases"]], [0] * 5)
        self.assertGreater(result["at_capacity"]["p50_us"], 0)
        due = 1.5 * result["capacity_per_second"] / 2
        self.assertAlmostEqual(result["phases"][1]["offered"], due, delta=4 + due / 10)


class Verdicts(unittest.TestCase):
    def test_a_loss_fails_the_run(self) -> None:
        counts = {"connected": 2, "acknowledged": 1, "missing": 0, "misplaced": 0, "retries": 0}
        self.assertTrue(Result(2, 1, False, "", counts=counts).passed())
        for count in ("connected", "missing", "misplaced"):
            self.assertFalse(Result(2, 1, False, "", counts=counts | {count: 1}).passed(), count)

    def test_an_outage_fails_by_each_disturbance_and_when_nothing_was_measured(self) -> None:
        delivered = Counter(delivered=1)
        calm = outages_rows.Seen(delivered, delivered, {}, 1.0, 2.0)
        self.assertEqual(outages_rows.undisturbed("", calm).failures, [])
        changes: list[dict[str, Any]] = [
            {"devices": Counter()}, {"probes": Counter()}, {"closes": {"mqtt edge-lost": 1}}, {"calm_after": None},
            *({"devices": delivered + Counter([count])} for count in ("disconnects", "refused", "sessions_lost", "wills"))]
        for change in changes:
            self.assertEqual(len(outages_rows.undisturbed("", dataclasses.replace(calm, **change)).failures), 1, change)
        self.assertEqual([len(outages_rows.limited("", calm, 1, during, moves, "").failures) for during, moves in ((0.5, 0), (0.9, 0), (0, 0), (0.5, 1))],
                         [0, 1, 1, 1])

    def test_a_host_without_idle_time_is_named_as_saturated(self) -> None:
        calm = outages_rows.Seen(Counter(delivered=1), Counter(delivered=1), {}, 0.3, 2.0)
        before = dict.fromkeys(host.processor_seconds(), 100.0)
        shares = [host.idle_share(before, before | {"user": 200.0 - idle, "idle": 100.0 + idle}) for idle in (4, 40)]
        self.assertEqual(shares, [0.04, 0.4])
        self.assertEqual(["saturated" in outages_rows.without_fault("", calm, share).result() for share in shares], [True, False])

    def test_a_kill_is_judged_by_its_wait_and_excuses_only_its_own_sockets(self) -> None:
        seen = outages_rows.Seen(Counter(delivered=1, disconnects=5, wills=1), Counter(delivered=1), {}, 1.2, 8.0)
        cases = (5, 1.5, 7), (4, 1.5, 7), (6, 1.5, 7), (5, 1, 7), (5, 1.5, 9)
        self.assertEqual([bool(outages_rows.machine_killed("", seen, *case).failures) for case in cases], [False, True, True, True, True])
        self.assertEqual([len(outages_rows.compare(outages_rows.Row(""), wait, seen).failures) for wait in (1.2, 1.4)], [0, 1])
        self.assertIn("not compared", outages_rows.compare(outages_rows.Row(""), 1, None).result())

    def test_a_refused_message_that_arrives_is_no_duplicate(self) -> None:
        def losses(refused: int, redelivered: int) -> list[str]:
            groups = {"xmpp-senders": {"refused": refused, "redelivered": 0}, "xmpp-recipients": {"refused": 0, "redelivered": redelivered},
                      "mqtt": {"refused": 0, "redelivered": 9}}
            return outages_rows.losses([{"totals": Counter(), "groups": groups, "notes": []}])

        self.assertEqual([losses(2, 2), losses(2, 0), losses(2, 3)], [[], [], ["1 XMPP messages came twice"]])

    def test_the_devices_of_a_dead_machine_go_to_both_others(self) -> None:
        order = [outages_run.machine(edge) for edge in outages_run.in_turn([mock.Mock(number=number) for number in range(4, 13)])]
        self.assertEqual(Counter(zip(order, order[1:] + order[:1])), {(a, b): 3 for a in range(3) for b in range(3) if a != b})

    def test_a_small_share_of_a_processor_gets_a_longer_period(self) -> None:
        self.assertEqual([throttle.quota_us(share) for share in (0.25, 0.005, 0)], [(25_000, 100_000), (1000, 200_000), (1000, 1_000_000)])

    def test_half_of_the_devices_speak_each_protocol_with_and_without_tls(self) -> None:
        self.assertEqual([(name, count) for name, _, _, count in million_fleet.groups(10, 4)], [("mqtt-tls", 2), ("xmpp-tls", 2), ("mqtt", 3), ("xmpp", 3)])
        self.assertEqual([name for name, *_ in million_fleet.groups(10, 0)], ["mqtt", "xmpp"])

    def test_a_round_that_would_end_too_late_is_left_out(self) -> None:
        run = bench.Bench(argparse.Namespace(bin=BIN), bench.QUICK)
        run.repeated, run.rounds, run.took = {"costs": {"a": lambda: {"cpu": 1}}}, {"a": [{"cpu": 1}]}, {"a": 3600}
        run.repeat("costs", 2, deadline=run.began + 1800)
        self.assertEqual(len(run.rounds["a"]), 1)
        run.repeat("costs", 2, deadline=run.began + 7200)
        self.assertEqual(len(run.rounds["a"]), 2)

    def test_a_table_that_fails_or_comes_too_late_costs_no_other(self) -> None:
        options, progress = argparse.Namespace(bin=BIN, also=[], only=[], rounds=None, minutes=-1, write=False), bench.Progress()
        tables: dict[str, Callable[[bench.Bench], str]] = {
            "cluster": mock.Mock(side_effect=RuntimeError("no leader")), "storm": bench_tables.storm, "ready": lambda _: ""}
        bench.measure_all(bench.Bench(options, bench.QUICK), options, tables, progress)
        self.assertEqual((progress.failures, progress.left_out, progress.complete), (["cluster: no leader"], ["storm"], [(BIN / "heronry", "ready")]))

    def test_a_table_claims_no_rate_that_was_not_carried(self) -> None:
        self.assertEqual(bench_cluster.cost_cell(6000, {"core_us": 100, "delivered_per_second": 4500}), "100 at only 4 500 a second")

    def test_the_readme_has_heronry_over_mosquitto(self) -> None:
        def result(server: str, *_: object, **__: object) -> dict[str, int]:
            return dict.fromkeys(("session_bytes", "server_cpu_us_per_message"), 1 if server == "mqtt" else 4)
        self.assertEqual(bench_manual.ratios(mock.Mock(idle=result, five_topics=result, five_shared=result)).count("| 0.25 × |"), 3)

    def test_a_soak_excuses_only_readings_without_an_acknowledgement(self) -> None:
        self.assertFalse(any(soak.wrong_rows([2, 2], [1, 1], [(0, 0), (1, 0), (1, 1)]).values()))
        self.assertEqual(set(soak.wrong_rows([3, 2], [3, 1], [(0, 1), (0, 0), (0, 1), (0, 3), (1, 0), (1, 1)]).values()), {1})

    def test_a_soak_fails_by_a_figure_that_still_rises_or_is_missing(self) -> None:
        result = soak.Result(120, "", {name: [(minute, min(minute, 60)) for minute in range(120)] for name in soak.RISE_MAX})
        self.assertEqual(result.rising(), [])
        result.series[soak.MEMORY] = [(minute, 200 + minute / 2) for minute in range(120)]
        del result.series[soak.CPU][90:]
        self.assertEqual(result.rising(), [soak.MEMORY, soak.CPU])

    def test_the_pipeline_counts_each_kind_of_wrong_row(self) -> None:
        self.assertEqual(pipeline.count([2, 1], [(0, 0), (1, 0), (0, 1)]), pipeline.Counts(3, 3, 0, 0, 0, 0))
        self.assertEqual(pipeline.count([4, 1], [(0, 1), (0, 0), (0, 1), (0, 3), (1, 0), (1, 1)]), pipeline.Counts(5, 6, 1, 1, 1, 1))

    def test_a_disaster_excuses_only_its_last_moments(self) -> None:
        readings = [disaster.Reading(0, number, *times) for number, times in enumerate([(1, 2), (9, 11), (15, 30), (31, 32)])]
        self.assertEqual(disaster.count(readings, [(0, 0), (0, 2), (0, 2), (0, 3)], 10, 20), disaster.Counts(4, 4, 1, 1, 1, 0, 0, 0))
        self.assertEqual(disaster.count(readings, [(0, 1), (0, 1), (1, 0)], 10, 20), disaster.Counts(4, 3, 0, 1, 0, 3, 1, 1))

    def test_targets_are_judged_by_ratio_and_never_without_a_figure(self) -> None:
        self.assertEqual(row("", 20, Target(1, "mosquitto"), Target(1.5, "relay"), mosquitto=25, relay=10)[1:],
                         ["20", "25 (0.80 ×)", "10 (2.00 ×)", "≤ 1 × mosquitto: met; ≤ 1.5 × relay: **missed**"])
        self.assertEqual(row("", None, Target(5, at_least=True))[1:], ["failed", "–", "–", "≥ 5"])

    def test_a_faster_machine_does_not_meet_a_scaled_target_by_that(self) -> None:
        self.assertEqual(scaled_row("", 25.9, 100, 90)[-1], "≤ 3.86: met")
        self.assertEqual(scaled_row("", 10, 100, 90, 5)[1:], ["9", "0.5", "≤ 3.86: **missed**"])
        self.assertEqual(scaled_row("", None, 100, 90)[1:], ["failed", "–", "≤ 3.86"])

    def test_a_disturbed_measurement_is_repeated_while_there_is_patience(self) -> None:
        for patience, expected in ((60, (3, 2, 0)), (0, (1, 0, 1))):
            run = bench.Bench(argparse.Namespace(bin=BIN), dataclasses.replace(bench.QUICK, patience=patience))
            with mock.patch("host.stolen_seconds", side_effect=[0, 1, 1, 2, 2, 2]):
                result = run.undisturbed(mock.Mock(side_effect=[{"try": number} for number in (1, 2, 3)]))
            self.assertEqual((result["try"], run.discarded, run.disturbed), expected)

    def test_one_slow_round_changes_no_figure_and_one_that_fails_is_not_hidden(self) -> None:
        rounds = [{"cpu": cpu, "latency": {"p50_us": 10 * cpu}} for cpu in (90, 20, 21)]
        self.assertEqual(bench.median(rounds), {"cpu": 21, "latency": {"p50_us": 210}})
        self.assertEqual(bench.median([*rounds, {}]), {})

    def test_the_manual_gives_half_the_range_of_the_rounds(self) -> None:
        self.assertEqual(bench_tables.cell(bench.median([{"cpu": cpu} for cpu in (18.0, 24.0, 20.0)])["cpu"]), "20 ±15%")
        self.assertEqual(bench_tables.cell(bench.median([{"cpu": 18.0}])["cpu"]), "18")

    def test_phases_have_medians_but_a_loss_in_one_round_shows(self) -> None:
        rounds = [{"phases": [{"refused": refused, "missing": missing}]} for refused, missing in ((9, 0), (1, 2), (5, 0))]
        self.assertEqual(bench.median(rounds), {"phases": [{"refused": 5, "missing": 2}]})
