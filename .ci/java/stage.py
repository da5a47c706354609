"""The Java clients, two Python admin clients, then DumpLogSegments on what they all left: stage.py BROKER"""
import os
import signal
import subprocess
import sys
import tempfile

import admins
import segments
from broker import Broker, bound

TARGET = os.path.join(os.path.dirname(os.path.abspath(__file__)), "target")
SETTINGS = {"group.initial.rebalance.delay.ms": 0, "group.consumer.heartbeat.interval.ms": 500,
            "group.consumer.min.heartbeat.interval.ms": 500, "offsets.topic.num.partitions": 1,
            "offsets.topic.segment.bytes": segments.OFFSETS_SEGMENT_BYTES}


def java(*arguments, **how):
    with open(os.path.join(TARGET, "classpath")) as file:
        classpath = f"{TARGET}/classes:{file.read().strip()}"
    argv = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m", "--enable-native-access=ALL-UNNAMED",
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", classpath, *arguments]
    return subprocess.run(bound(argv), stdin=subprocess.DEVNULL, timeout=300, **how)


def main(binary):
    sys.stdout.reconfigure(line_buffering=True)
    with tempfile.TemporaryDirectory(prefix="seedlog-java-") as folder:
        options = [word for pair in SETTINGS.items() for word in ("--config", "%s=%s" % pair)]
        broker = Broker(os.path.abspath(binary), os.path.join(folder, "broker"), options=options)
        # The cleaner takes its time, which passes while the clients run.
        segments.write(broker)
        three = Broker(os.path.abspath(binary), os.path.join(folder, "three"), options=["--brokers", "3"])
        if java("seedlog.Main", broker.addr, three.addr).returncode:
            sys.exit("   the Java clients failed")
        three.stop(signal.SIGTERM)
        admins.run(broker.addr)
        served = segments.read_when_on_disk(broker)
        broker.stop(signal.SIGTERM)
        segments.dump(broker, served, java)


if __name__ == "__main__":
    main(*sys.argv[1:])
