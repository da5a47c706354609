"""Compares the keys of server.properties that Seedlog's tests go through with those in Kafka's jars."""
import configparser
from pathlib import Path

from harness import ROOT
from harness.process import output
from servers import java


def compare(_binary: str, _folder: Path) -> None:
    listed = configparser.ConfigParser(allow_no_value=True, delimiters=["="])
    listed.read_string((ROOT / "node/cli/src/arguments/kafka_keys.txt").read_text())
    fates = {key: fate for fate in listed.sections() for key in listed[fate]}
    lines = [it.split() for it in output(java("BrokerKeys")).splitlines()]
    names = {it[0] for it in lines if len(it) == 1}
    assert names == set(fates), f"the list and Kafka differ in {names ^ set(fates)}"
    of_topics = {it[0] for it in lines if len(it) == 2} & names
    lost = {it for it in of_topics if fates[it] not in ("setting", "cluster")}
    assert of_topics and not lost, f"the file does not set these defaults for topics: {lost}"
    print(f"   Kafka's {len(names)} broker keys are listed, and its {len(of_topics)} defaults for topics apply | held")
