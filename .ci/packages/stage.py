"""Each package installs in a Debian tree of its own, and its broker serves a group through a kill."""
import os
import platform
import re
import shlex
import shutil
import sys
from pathlib import Path

from harness import ROOT
from harness.broker import Broker
from harness.parts import run_parts
from harness.process import attempt, free_port, held, output

HERE = Path(__file__).parent
IS_FULL = bool(os.environ.get("FULL"))
PACKAGES = ROOT / ("target/packages" if IS_FULL else "target/packages-local")
ARCH = platform.machine()


class Tree:
    """A copy of the fresh Debian. It has the packages in /packages, and `shared` at this machine's path."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.root, self.shared = folder, folder / "root", folder / "shared"
        output(["cp", "--archive", os.environ["DEBIAN_TREE"], str(self.root)])
        shutil.copytree(PACKAGES, self.root / "packages")
        for it in self.shared, self.root / self.shared.relative_to("/"):
            it.mkdir(parents=True)
        assert attempt([self.command("sh"), "-c", "command -v cargo rustc cc"]).stdout == ""

    def command(self, program: str, user: str = "root") -> str:
        """Returns a script that becomes this program. Its mounts end with it."""
        root, shared = shlex.quote(str(self.root)), shlex.quote(str(self.shared))
        inner = f"""set -e; mount -t proc proc {root}/proc; mount --bind {shared} {root}{shared}
            case $PWD in {shared}/*) folder=$PWD;; *) folder=/;; esac
            exec chroot --userspec={user}:{user} {root} env --ignore-environment --chdir="$folder" \\
                PATH=/usr/sbin:/usr/bin {shlex.quote(program)} "$@" """
        script = self.folder / f"{user}-{Path(program).name}"
        script.write_text(f'#!/bin/sh\nexec unshare --mount sh -c {shlex.quote(inner)} sh "$@"\n')
        script.chmod(0o755)
        return str(script)

    def shell(self, script: str) -> str:
        return output([self.command("sh"), "-ec", script], limit=600)

    def serves(self, name: str, program: str) -> None:
        first_run = [sys.executable, str(ROOT / ".ci/install/first_run.py"), name, self.command(program)]
        print(output(["env", f"TMPDIR={self.shared}", *first_run]), end="", flush=True)


def tarball(_: str, folder: Path) -> None:
    tree = Tree(folder)
    tree.shell(f"""cd /packages; sha256sum --check SHA256SUMS; tar xf seedlog-*-{ARCH}.tar.gz
        cd seedlog-*-linux-{ARCH}; bash -n completions/seedlog; install seedlog /usr/local/bin/
        [ -e docs/deploy/systemd/seedlog.service ]
        for it in 'Apache License' 'zstd/LICENSE' 'mimalloc.*/LICENSE' '^ring '; do grep -q "$it" THIRD*; done""")
    tree.serves("tarball", "/usr/local/bin/seedlog")


def debian(_: str, folder: Path) -> None:
    tree = Tree(folder)
    install = "dpkg --install /packages/seedlog_*_$(dpkg --print-architecture).deb"
    [first_step] = re.findall(r"runuser .*", tree.shell(install))
    tree.serves("Debian package", "/usr/bin/seedlog")
    tree.shell(first_step)
    unit = (tree.root / "usr/lib/systemd/system/seedlog.service").read_text()
    [user], [start] = re.findall(r"^User=(.*)", unit, re.M), re.findall(r"^ExecStart=(.*)", unit, re.M)
    program, *options = start.split()
    address = f"127.0.0.1:{free_port()}"
    ports = ["--listen", address, "--metrics-port", str(free_port())]
    broker = Broker(tree.command(program, user), folder, address, [*options, *ports])
    with broker:
        broker.seedlog("produce", "kept", text="a record\n")
    held("the unit's command runs as its user, with the package's config file")
    tree.shell(f"echo '# edited' >> /etc/seedlog/seedlog.toml; touch /etc/seedlog/cluster.key; {install}")
    tree.shell("dpkg --remove seedlog; [ ! -e /usr/bin/seedlog ]; grep edited /etc/seedlog/seedlog.toml")
    tree.shell("dpkg --purge seedlog; [ ! -e /etc/seedlog/seedlog.toml ]; [ -e /etc/seedlog/cluster.key ]")
    tree.shell(install)
    with broker:
        assert broker.seedlog("consume", "kept", "--until-end") == "a record\n"
    held("the data outlives an upgrade, a removal and a purge")


def wheel(_: str, folder: Path) -> None:
    tree = Tree(folder)
    version = tree.shell("python3 -c 'import platform; print(platform.python_version())'").strip()
    pins = [f"--constraint={ROOT}/.ci/{it}requirements.txt" for it in ("", "chaos/")]
    output([sys.executable, "-m", "pip", "download", "--only-binary=:all:", "--python-version", version,
            "--dest", str(tree.root / "packages"), *pins, "pytest", "confluent-kafka"], limit=600)
    tree.shell("python3 -m venv /venv; /venv/bin/pip install --no-index -f /packages seedlog pytest confluent-kafka")
    tree.serves("wheel", "/venv/bin/seedlog")
    shutil.copy(HERE / "test_project.py", tree.root)
    # The virtual environment is not on the PATH.
    done = attempt([tree.command("/venv/bin/pytest"), "-rA", "--strict-markers", "test_project.py"])
    outcomes = sorted(re.findall(r"^(PASSED|FAILED|ERROR) test_project.py::test_(\w+)", done.stdout, re.M))
    assert outcomes == [
        ("ERROR", "a_keyword"),
        ("ERROR", "a_mistake_in_a_teardown"),
        ("ERROR", "a_wrong_flag"),
        ("FAILED", "a_cluster_by_name"),
        ("FAILED", "a_producer_without_idempotence"),
        ("PASSED", "a_broker_takes_flags"),
        ("PASSED", "a_killed_pytest_leaves_nothing"),
        ("PASSED", "a_mistake_in_a_teardown"),
        ("PASSED", "an_idempotent_producer"),
        ("PASSED", "no_fixture_starts_no_process"),
    ], done.stdout + done.stderr
    assert "error duplicate: 1 record is in orders/0 twice" in done.stdout, done.stdout
    assert tree.shell("ls /tmp | grep seedlog- || true") == ""
    held("a pytest project with only the wheel catches a wrong producer, and passes a correct one")


def rust_image(tree: Tree) -> None:
    """Adds what the image `rust` has. The build finds its crates in a copy of this machine's cache."""
    shutil.copy("/etc/resolv.conf", tree.root / "etc")
    tree.shell("apt-get update; apt-get install --yes --no-install-recommends gcc libc6-dev ca-certificates")
    toolchain = Path(output(["rustc", "--print", "sysroot"]).strip())
    for name in "bin", "lib":
        shutil.copytree(toolchain / name, tree.root / "usr/local" / name, dirs_exist_ok=True)
    home = Path(os.environ.get("CARGO_HOME", Path.home() / ".cargo"))
    shutil.copytree(home / "registry", tree.root / "root/.cargo/registry", ignore=shutil.ignore_patterns("src"))
    (tree.root / "root/.cargo/config.toml").write_text("net.offline = true\n")


def image(binary: str, folder: Path) -> None:
    def buildah(*words: str) -> str:
        storage = [f"--root={folder}/images", f"--runroot={folder}/run", "--storage-driver=vfs"]
        return output(["env", "BUILDAH_ISOLATION=chroot", "buildah", *storage, *words], limit=3600).strip()

    def commit(tree: Tree, name: str) -> None:
        container = buildah("from", "scratch")
        buildah("add", container, str(tree.root), "/")
        buildah("commit", "--rm", "--disable-compression", container, name)

    tree = Tree(folder)
    rust, base = re.findall(r"^FROM (\S+)", (ROOT / "Dockerfile").read_text(), re.M)
    commit(tree, base)
    if IS_FULL:
        rust_image(tree)
        commit(tree, rust)
        stand_in = []
    else:
        # This folder stands in for the stage that compiles.
        output(["install", "-D", binary, f"{folder}/build/src/target/dist/seedlog"])
        for name in "etc/ssl/certs/ca-certificates.crt", "src/THIRD-PARTY-LICENSES":
            output(["install", "-D", str(ROOT / "LICENSE"), f"{folder}/build/{name}"])
        stand_in = [f"--build-context=build={folder}/build"]
    buildah("build", "--pull-never", "--format=docker", *stand_in, "--tag=seedlog", str(ROOT))
    container = buildah("from", "--pull-never", "seedlog")
    formats = "seedlog format --data /data --node-id 1 --cluster-id test >&2 && id -u"
    assert buildah("run", container, "sh", "-c", formats) == "10001"
    assert "Apache License" in buildah("run", container, "cat", "/licenses/THIRD-PARTY-LICENSES")
    held("buildah builds the Dockerfile, and the image's user formats /data")


if __name__ == "__main__":
    run_parts({it.__name__: it for it in (tarball, debian, wheel, image)}, {})
