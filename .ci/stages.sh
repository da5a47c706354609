# The stages of `run`, in the order in which they start. Each counts what it checked, and fails if the count is too low.

every_commit=(formatting python tests campaign clippy clients power-short cluster-short transactions-short security-short)
computing=(clippy bulk fresh bugs)

# The files that decide a stage's result, as git's pathspecs.
everything=(.)
all_but_pages=(. ':!*.md')
libraries=(Cargo.toml Cargo.lock .cargo core net sim scenarios .ci/{stages.sh,counts.sh,simulator} ':!*.md')

stages=()
declare -A inputs titles commands
# stage NAME INPUTS TITLE COMMANDS
stage() { stages+=("$1"); inputs[$1]=$2 titles[$1]=$3 commands[$1]=$4; }

# The builds. Each runs once, so that no later stage waits for cargo's lock.
once() { local done=$scratch/$1.built; shift; [ -e "$done" ] || { timeout 7200 "$@"; touch "$done"; }; }
test_build() { once tests cargo test --quiet --workspace --no-run; }
# One command for both would give the broker the simulator's feature `planted`.
release_broker() { once broker cargo build --quiet --release -p seedlog-node; }
release_simulator() { once simulator cargo build --quiet --release -p seedlog-sim; }
# Builds `$SEEDLOG`.
broker() { if [ "$build" = debug ]; then test_build; else release_broker; fi; }
# The tests' simulator runs the short campaign, and judges the histories of real clusters.
export SEEDLOG_SIM=$PWD/target/debug/seedlog-sim

# lines PATTERN LEAST WHAT SECONDS SCRIPT... runs a script, and counts the lines of its output that match.
lines() { logged "$name" timeout "$4" bash "${@:5}"; counted "$2" "$(grep -cE "$1" "$scratch/$name")" "$3"; }
# held LEAST WHAT SECONDS SCRIPT... runs a script that prints a line for each thing that held.
held() { lines '\| held$' "$@"; }

stage formatting everything "cargo fmt" 'cargo fmt --all --check; ended "$(git ls-files "*.rs" | wc -l) files"'
stage python all_but_pages "ruff and mypy" 'held 80 files 600 .ci/python/run'
stage dependencies all_but_pages "licences, sources and duplicates" 'held 3 checks 600 .ci/dependencies/run'

stage tests everything "the README's command" tests
tests() {
  timeout 3600 cargo test --workspace > "$scratch/tests" 2>&1 || { tail -n 300 "$scratch/tests"; exit 1; }
  grep '^test result' "$scratch/tests"
  python3 .ci/floors.py "$scratch/tests"
  touch "$scratch/tests.built"
  ended "$(grep -cE '^test .* ok$' "$scratch/tests") tests"
}

# The seeds are fixed, so that an old, rare bug fails no unrelated commit. The stage `fresh` looks for those.
stage campaign libraries "fixed seeds of the simulator" campaign
campaign() {
  test_build
  cd target/ci
  timeout 900 "$SEEDLOG_SIM" cluster --seeds 1000..1040 -j 2 --hashes "$scratch/hashes"
  counted 40 "$(grep -c ' holds$' "$scratch/hashes")" seeds
}

stage planted all_but_pages "bugs of the node's disk path" 'test_build; lines "\| found$" 11 bugs 600 .ci/planted/run'

stage symbols all_but_pages "the release build has no interposed clock and no planted bug" symbols
symbols() {
  test_build
  release_broker
  if nm "$SEEDLOG" | grep -E " T (clock_gettime|getrandom)$"; then exit 1; fi
  # Every compiled site calls this function. The simulator must have it, or the check proves nothing.
  sites() { nm --demangle "$1" | grep -c 'planted::knobs::site_reached' || true; }
  [ "$(sites "$SEEDLOG_SIM")" -gt 0 ] || { echo "   the simulator has no planted site"; exit 1; }
  [ "$(sites "$SEEDLOG")" = 0 ] || { echo "   the broker has a planted site"; exit 1; }
  ended "$(nm "$SEEDLOG" | wc -l) symbols"
}

stage instructions all_but_pages "core's hot paths, and a replicated batch" 'held 8 "ratios and counts" 1800 .ci/instructions/run'
# It measures memory and fairness, so it comes before the stages that run in the background.
stage hostile all_but_pages "no remote bytes stop or bend the broker" \
  'broker; HOSTILE_FOLDER=$(mktemp -d -p "$scratch") held 31 cases 1200 .ci/hostile/run --full'

stage clippy all_but_pages "all targets" 'cargo clippy --quiet --workspace --all-targets -- -D warnings; ended "no warning"'

stage bulk libraries "the tests' seeds and searches at their full size" bulk
bulk() {
  test_build
  matching() { cargo test --workspace --lib --test all -- "$@" 2>&1 | tee -a "$scratch/bulk" | grep -vE ' Running |^running|^test result: ok|^$'; }
  FULL_SEARCH=1 matching ::exploration::
  SEEDS=200 matching seeds::seeds_hold replicas::tests:: --skip storage::
  SEEDS=96 matching cluster::tests::seeds_ determinism::a_plan_has_one_hash
  counted 16 "$(grep -cE '^test .* ok$' "$scratch/bulk")" tests
}

# simulator STEPS runs the stage's part of .ci/simulator, which bounds its own CPU time.
simulator() { test_build; release_simulator; lines '^== ' "$1" steps 0 .ci/simulator "$name"; }
stage fresh libraries "fresh seeds, and that their hashes repeat" 'simulator 2'
stage bugs libraries "planted bugs" 'simulator 2'

stage clients all_but_pages "real clients" \
  'broker; lines "^ +(confluent|kafka-python|aiokafka|kcat|rskafka|kafka-go|sarama): [0-9]+ records acknowledged$" 7 clients 900 .ci/clients/run'

stage power-short all_but_pages "power cuts on the real broker" 'power 120 --short'
stage cluster-short all_but_pages "three brokers that are killed, paused, stopped and wiped in turn" 'test_build; broker; held 4 "kinds of faults" 600 .ci/cluster/run --short'
stage transactions-short all_but_pages "transactions with a real client" 'broker; held 2 stories 600 .ci/transactions/run --short'
stage security-short all_but_pages "logins and ACLs" 'broker; held 11 "logins and refusals" 600 .ci/security/run --short'

stage power all_but_pages "power cuts on the real broker, and its flushes by the kernel's count" 'power 700'
# power IMAGES [OPTION]
power() {
  broker
  logged power timeout 900 bash .ci/power/run "${@:2}"
  images=$(sed -nE 's/^ +(synced|moving|paced|through|missing-sync|transactions): ([0-9]+) images .*/\2/p' "$scratch/power" | awk '{n += $1} END {print n + 0}')
  counted "$1" "$images" images
}

stage groups all_but_pages "groups and compaction with real clients" 'broker; held 16 stories 900 .ci/groups/run'
stage cluster all_but_pages "three brokers that fail in turn, and network cuts, under real clients" \
  'test_build; broker; held 19 "stories and kinds of faults" 900 .ci/cluster/run'
stage upgrade all_but_pages "rolling upgrades from older releases, and back" 'test_build; broker; held 3 stories 2400 .ci/cluster/rolling'
stage compose everything "compose.yaml, the image's command, the Kubernetes manifests and the systemd unit, in namespaces" \
  'broker; held 26 steps 600 .ci/compose/run'
stage docs everything "the commands of README.md and docs" 'test_build; broker; held 40 blocks 600 .ci/docs/run'
stage monitoring everything "incidents in cluster health, in Prometheus and in the log" 'broker; held 13 steps 600 .ci/monitoring/run'
stage librdkafka all_but_pages "its own tests" 'broker; lines "\| passed$" 110 cases 1200 .ci/librdkafka/run'
stage java all_but_pages "the Java clients, admin clients and DumpLogSegments" 'broker; held 8 stories 900 .ci/java/run'
stage security everything "ACL decisions against Kafka's, Kafka's admin tools, good and bad logins, and securing a running cluster" \
  'broker; held 25 "comparisons, tools, clients, refusals and steps" 900 .ci/security/run'
stage ecosystem everything "Connect, Debezium, an S3 sink, MirrorMaker and Streams, while a broker dies" \
  'broker; held 4 stories 1200 .ci/ecosystem/run'
stage transactions everything "real clients, and applications that process exactly once while brokers fail" \
  'broker; held 19 "clients and stories" 1200 .ci/transactions/run'
stage queues everything "share groups with real clients and tools, beside Kafka, under faults and under power cuts" \
  'broker; held 11 "clients and stories" 1200 .ci/queues/run'
stage http all_but_pages "the HTTP API against its OpenAPI document, while brokers fail, and at its limits" \
  'broker; held 20 "checks and limits" 900 .ci/http/run'
stage registry all_but_pages "the schema registry with real clients, beside Java Avro and protoc, and under faults" \
  'broker; held 13 "clients, comparisons and runs" 1500 .ci/registry/run'
stage tiering all_but_pages "tiered storage with real clients, Kafka's tools and three servers, under faults and power cuts" \
  'broker; held 8 stories 1200 .ci/tiering/run'
stage mirror everything "seedlog mirror from Kafka under faults, applications that move, and a standby" \
  'broker; held 8 stories 1200 .ci/mirror/run'
stage console all_but_pages "the console's pages and actions in a browser" 'broker; held 69 steps 1500 .ci/console/run'
stage chaos everything "faulty and correct applications under seedlog chaos, and the manual's recipes" \
  'broker; held 80 "mistakes, runs and recipes" 2700 .ci/chaos/run'
stage install all_but_pages "cargo install and cargo package" 'held 4 brokers 2400 .ci/install/run'
stage packages all_but_pages "the tarball, the Debian package, the wheel and the image, in a fresh Debian" 'broker; held 10 "brokers and steps" 1800 .ci/packages/run'
stage macos all_but_pages "clippy for macOS" 'held 1 target 1800 .ci/macos/run'
stage workflow all_but_pages "actionlint" 'held 1 workflow 600 .ci/workflow/run'

stage fuzz all_but_pages "every decoder, and the planted bugs" fuzz
fuzz() {
  logged fuzz timeout 5400 .ci/fuzz/run --fixed 100000 -j 2
  [ "$(grep -c ': found after' "$scratch/fuzz")" = 2 ] || { echo "   a planted bug was not found"; exit 1; }
  counted 17 "$(grep -c '| held$' "$scratch/fuzz")" "runs of decoders"
}
