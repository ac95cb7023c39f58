"""Plays the examples of the guides to securing, deploying, upgrading and watching a cluster."""

import re
import shlex
from pathlib import Path

import pytest

from harness.brokers import Highwater, binary
from harness.java import java
from harness.pages import DOCS, Step, Terminal, blocks, examples, matches
from harness.processes import free_address, require, run, wait_for

# What a listener on a network needs besides, as the guides say next to their samples.
SECURED = {
    "server.tls.certificate": "broker.pem",
    "server.tls.key": "broker.key",
    "auth.methods": "scram,plain",
}


def page(guide: str) -> str:
    return (DOCS / f"{guide}.md").read_text()


def succeed(terminal: Terminal, script: str) -> None:
    printed = terminal.enter(f"(set -eo pipefail\n{script}\n); echo status $?")
    assert printed.endswith("status 0\n"), printed


def repeat(terminal: Terminal, step: Step) -> None:
    """For commands that change nothing, and show a state that takes a moment to come about."""

    def is_as_shown() -> bool:
        printed = terminal.enter(step.command)
        print(f"$ {step.command}\n{printed}")
        return matches(step.output, printed)

    wait_for(f"the output of {step.command}", is_as_shown)


def produce_with_the_java_properties(
    terminal: Terminal, producer: str, address: str, folder: Path
) -> None:
    (properties,) = blocks(page("run/security"), "properties")
    password = (folder / "billing.password").read_text().strip()
    properties = properties.replace("localhost:9092", address).replace("...", password)
    (folder / "client.properties").write_text(properties)
    options = f"--bootstrap-server {address} --command-config client.properties --topic orders"
    succeed(terminal, f"echo from-java | {producer} {options} --sync")
    assert "from-java" in terminal.enter("highwater consume orders -o start -e")


def test_a_secure_broker_with_its_rules_quotas_and_settings(tmp_path: Path) -> None:
    require("openssl")
    producer = shlex.join(java("org.apache.kafka.tools.ConsoleProducer"))
    client, peer, kafka = free_address(), free_address(), free_address()
    listeners = {"CLIENT": client, "PEER": peer, "KAFKA": kafka}
    # These override the default ports in the file that `cluster init` writes.
    variables = {
        "XDG_CONFIG_HOME": str(tmp_path / "profiles"),
        "HIGHWATER_CLUSTER_SEEDS": f"1@{peer}",
        "HIGHWATER_SERVER_HTTP_ADDRESS": free_address(),
    } | {
        f"HIGHWATER_SERVER_{listener}_{key}": address
        for listener, address in listeners.items()
        for key in ("ADDRESS", "ADVERTISED")
    }
    (tmp_path / "rules.yaml").write_text(*blocks(page("run/authorization"), "yaml"))
    with Terminal(tmp_path) as terminal:
        terminal.enter("unset HIGHWATER_BROKERS")
        terminal.enter("export " + " ".join(map("=".join, variables.items())))
        for guide in ("security", "authorization", "quotas", "settings"):
            for step in examples(page(f"run/{guide}")):
                command = step.command.replace("localhost:7410", client)
                terminal.play(Step(command, step.output.replace("127.0.0.1:7410", client)))
            if guide == "security":
                produce_with_the_java_properties(terminal, producer, kafka, tmp_path)


def test_a_leaked_certificate_is_replaced_and_revoked(tmp_path: Path) -> None:
    require("openssl")
    (dev_ca,) = (step for step in examples(page("run/security")) if "dev-ca" in step.command)
    (settings,) = blocks(page("run/security"), "toml")
    empty_list, new_certificate, revocation = blocks(page("run/security"), "sh")
    renewed = settings.replace("broker-1", "new") + 'peer_revoked = "certs/revoked.pem"\n'
    (tmp_path / "broker-1.toml").write_text(settings)
    (tmp_path / "broker-3.toml").write_text(f"broker_id = 3\n{renewed}")
    verify = "openssl verify -crl_check -CAfile certs/ca.pem -CRLfile certs/revoked.pem"
    with Terminal(tmp_path) as terminal:
        terminal.play(dev_ca)
        succeed(terminal, "highwater-broker config check --config broker-1.toml")
        succeed(terminal, f"cd certs\n{empty_list}")
        succeed(terminal, f"{verify} certs/broker-3.pem")
        succeed(terminal, f"cd certs\n{new_certificate}{revocation}")
        assert "certificate revoked" in terminal.enter(f"{verify} certs/broker-3.pem")
        succeed(terminal, f"{verify} certs/new.pem")
        succeed(terminal, "highwater-broker config check --config broker-3.toml")


@pytest.mark.parametrize("guide", ["run/console", "run/object-storage", "start/kafka"])
def test_a_broker_accepts_the_configuration(guide: str, tmp_path: Path) -> None:
    """`config check` neither binds nor contacts the addresses in the samples."""
    file = tmp_path / "broker.toml"
    flags = [f"--set={key}={value}" for key, value in SECURED.items()]
    for sample in blocks(page(guide), "toml"):
        file.write_text(sample)
        run(binary("highwater-broker"), "config", "check", "--config", file, *flags)


def test_three_brokers_are_started_maintained_and_watched(tmp_path: Path) -> None:
    with Terminal(tmp_path) as terminal:
        terminal.play(Step(blocks(page("run/deploy"), "sh")[0]))
        for step in examples(page("run/deploy")):
            repeat(terminal, step)
        succeed(
            terminal,
            """
            highwater topic create orders -p 1 -r 3
            seq 5 | highwater produce orders
            highwater group seek billing --to start --topics orders
            highwater cluster health --wait
            """,
        )
        for step in examples(page("run/upgrade")):
            repeat(terminal, step)
        # Broker 3 was the last job to start.
        terminal.enter("highwater cluster may-stop 3 --wait; kill -9 $!; wait $!")
        for step in examples(page("run/monitor")):
            repeat(terminal, step)
        for script in blocks(page("run/monitor"), "sh"):
            succeed(terminal, script)
        assert (tmp_path / "state.json").exists()


def cluster_with_logins(folder: Path) -> Highwater:
    folder.mkdir()
    return Highwater(folder, settings={"auth.methods": "scram"})


def test_a_standby_follows_takes_over_and_hands_back(tmp_path: Path) -> None:
    script = blocks(page("run/standby"), "sh")[0]
    follow, fail_over, follow_back, fail_back = re.findall(r"(?m)^highwater .*", script)
    with (
        cluster_with_logins(tmp_path / "east") as east,
        cluster_with_logins(tmp_path / "west") as west,
        Terminal(tmp_path) as terminal,
    ):
        terminal.enter("unset HIGHWATER_BROKERS; export XDG_CONFIG_HOME=$PWD")
        terminal.enter("(umask 077; echo a long password > password)")
        for name in ("east", "west"):
            administrator = "user create admin --admin --new-password-file password"
            succeed(terminal, f"highwater --local {name}/data-1 {administrator}")
        for name, cluster in (("east", east), ("west", west)):
            login = f"--brokers {cluster.grpc} --user admin --password-file password"
            succeed(terminal, f"highwater profile create {name} {login}")
        succeed(terminal, "highwater --profile east topic create orders")
        succeed(terminal, "echo before | highwater --profile east produce orders")

        terminal.enter(f"{follow} > follower.log 2>&1 &")
        repeat(terminal, Step("highwater --profile west consume orders -o start -e", "before"))
        east.kill(1)
        succeed(terminal, fail_over)
        terminal.play(Step("wait $!; echo $?", "0"))
        succeed(terminal, "echo after | highwater --profile west produce orders")

        east.start(1)
        terminal.enter(f"{follow_back} > follower.log 2>&1 &")
        both = Step("highwater --profile east consume orders -o start -e", "before\nafter")
        repeat(terminal, both)
        succeed(terminal, fail_back)
        terminal.play(Step("wait $!; echo $?", "0"))
        succeed(terminal, "echo again | highwater --profile east produce orders")
