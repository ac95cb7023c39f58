"""Command lines of Java programs."""

from harness.processes import INSTALLED, require, run

# These programs are short-lived, so they are tuned to start quickly.
JVM_FLAGS = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Xmx1g"]


def java(main_class: str, project: str = "kafka", log_level: str = "warn") -> list[str]:
    """The command that runs a class with the jars of a project in java/."""
    require("javac", "mvn")
    return [
        "java",
        *JVM_FLAGS,
        # Spark reaches into this package.
        "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED",
        f"-Dorg.slf4j.simpleLogger.defaultLogLevel={log_level}",
        "-cp",
        f"{INSTALLED}/{project}/classes:{INSTALLED}/{project}/jars/*",
        main_class,
    ]


def tool_command(name: str, bootstrap: str, arguments: str) -> list[str]:
    """What a script in Kafka's bin/ runs: kafka-topics.sh is `TopicCommand`, for example."""
    command = java(f"org.apache.kafka.tools.{name}")
    return [*command, "--bootstrap-server", bootstrap, *arguments.split()]


def tool(name: str, bootstrap: str, arguments: str = "", stdin: str = "") -> str:
    """Runs one of Kafka's tools. Returns its stdout with single spaces for all white space."""
    return " ".join(run(*tool_command(name, bootstrap, arguments), stdin=stdin).split())
