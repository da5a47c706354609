"""Does what an engine does with compose.yaml: each service gets a network namespace on a bridge, a read-only root with its
volumes, the image's user and published ports. This machine's /usr stands for the base image, and the release build for the
first stage: pulling and building images is not tried."""
import json
import shlex
import signal
import subprocess
import urllib.request

import yaml

import containers
import monitoring
from broker import wait_until
from containers import BINARY, IMAGE, ROOT, inside, sh
from containers import output_of as in_container

SERVICES = yaml.safe_load(open("compose.yaml"))["services"]
# Beside them: an application's container, and `docker run -p 127.0.0.1:9092:9092` of the image.
SERVICES["application"] = {"volumes": []}
SERVICES["alone"] = {"volumes": ["anonymous:/data"], "ports": ["127.0.0.1:9092:9092"]}
ADDRESS = {name: f"10.9.0.{at}" for at, name in enumerate(SERVICES, 2)}
BROKERS = [name for name, it in SERVICES.items() if "depends_on" in it]


def create(name):
    service = SERVICES[name]
    containers.create(name, ADDRESS[name])
    for volume, path, *mode in (it.split(":") for it in service["volumes"]):
        if volume.startswith("./"):
            containers.mount_file(name, volume, path)
            continue
        sh(f"[ -d {name}{path} ] || install -d -o {IMAGE['USER'].split(':')[0]} {name}{path}")
        sh(f"[ -d volumes/{volume} ] || cp -a {name}{path} volumes/{volume}; mount -o {','.join(['bind', *mode])} volumes/{volume} {name}{path}")
    if service.get("read_only"):
        sh(f"mount -o remount,bind,ro {name}")
    for host, outer, inner in (it.split(":") for it in service.get("ports", [])):
        subprocess.Popen(["socat", f"TCP-LISTEN:{outer},bind={host},fork", f"TCP:{ADDRESS[name]}:{inner}"], stderr=subprocess.DEVNULL)


def start(name):
    return inside(name, shlex.split(f"{SERVICES[name]['entrypoint']} {SERVICES[name].get('command', '')}"))


def is_healthy(name):
    return inside(name, json.loads(IMAGE["HEALTHCHECK"].split(" CMD ")[1])).wait() == 0


def client(name, words, text=None):
    at = SERVICES[name]["ports"][0].rsplit(":", 1)[0]
    return subprocess.run([BINARY, *words.split(), "-b", at], input=text, capture_output=True, text=True)


def in_sync(name, count):
    def look():
        told = [it for it in client(name, "topic describe t").stdout.split() if it.startswith("isr=")]
        return [it.count(",") + 1 for it in told] == [count] * 3
    wait_until(f"ISRs of {count}", look)


def serves(name, sent, what):
    new = [f"{n}" for n in range(len(sent), len(sent) + 30)]
    done = client(name, "produce t --key-separator :", "".join(f"{it}:{it}\n" for it in new))
    sent += new
    read = client(name, "consume t --until-end")
    assert sorted(read.stdout.split()) == sorted(sent), (what, done, read)
    print(f"   {what} | {len(sent)} records | held", flush=True)


def serves_containers(sent):
    new = [f"{n}" for n in range(len(sent), len(sent) + 30)]
    in_container("application", "kcat -P -b broker-2:9092 -t t -K :", "".join(f"{it}:{it}\n" for it in new))
    sent += new
    assert sorted(in_container("application", "kcat -C -e -q -b broker-3:9092 -t t").split()) == sorted(sent)
    assert sorted(in_container(BROKERS[0], "seedlog consume t --until-end").split()) == sorted(sent)
    print(f"   a client in another container, and one in a broker's | {len(sent)} records | held", flush=True)


def shows_lag(count):
    wait_until("a commit", lambda: client(BROKERS[0], "group reset g --topic t --to start --execute").returncode == 0)
    local = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def lag():
        pages = (local.open(f"http://{SERVICES[it]['ports'][1].rsplit(':', 1)[0]}/metrics").read().decode() for it in BROKERS)
        return sum(int(line.split()[-1]) for page in pages for line in page.splitlines() if line.startswith("seedlog_group_lag{"))
    wait_until(f"a lag of {count}", lambda: lag() == count)
    print(f"   seedlog_group_lag | {count} | held", flush=True)


def image_alone():
    sent = []
    for life in "the image's default command", "the same after kill -9":
        process = inside("alone", json.loads(IMAGE["ENTRYPOINT"]) + json.loads(IMAGE["CMD"]))
        wait_until("health", lambda: is_healthy("alone"))
        serves("alone", sent, life)
        process.kill()
        process.wait()
    process = inside("application", [*json.loads(IMAGE["ENTRYPOINT"]), "dev", "--metrics-port", "9094"])
    wait_until("the health of `dev`", lambda: is_healthy("application"))
    process.kill()


def down_with_volumes():
    sh("for volume in volumes/*; do find $volume -mindepth 1 -delete; done")
    assert start("key").wait() == 0
    running = list(map(start, BROKERS))
    wait_until("health", lambda: all(map(is_healthy, BROKERS)))
    assert client(BROKERS[0], "topic ls").stdout == ""
    serves(BROKERS[0], [], "down -v, and up")
    for it in running:
        it.kill()


def main():
    containers.publish(ADDRESS)
    for name in SERVICES:
        create(name)
    sent = []
    for life in "up", "up again, on the same volumes":
        assert start("key").wait() == 0
        running = [start(BROKERS[0])]
        wait_until("its log", lambda: "waits for broker" in open(f"{ROOT}/{BROKERS[0]}.log").read())
        assert not is_healthy(BROKERS[0]), "healthy without a quorum"
        running += map(start, BROKERS[1:])
        wait_until("health", lambda: all(map(is_healthy, BROKERS)))
        wait_until("the topic", lambda: "ALREADY_EXISTS" in client(BROKERS[0], "topic create t --partitions 3").stderr)
        in_sync(BROKERS[0], 3)
        serves(BROKERS[0], sent, life)
        serves_containers(sent)
        shows_lag(len(sent))
        if life == "up":
            monitoring.check(SERVICES, BROKERS)
        sh(f"ip link set dev {BROKERS[0]} nomaster")
        in_sync(BROKERS[1], 2)
        serves(BROKERS[1], sent, "a broker's packets are lost")
        sh(f"ip link set dev {BROKERS[0]} master bridge0")
        in_sync(BROKERS[1], 3)
        for it in running:
            it.send_signal(signal.SIGTERM)
        assert [it.wait(30) for it in running] == [0] * 3
    down_with_volumes()
    image_alone()


containers.run_with_network(main)
