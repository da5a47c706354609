# What the script `run` of a stage sources, at the repository's root. The functions install only what is missing.
seedlog=$(realpath -ms "${SEEDLOG:-target/release/seedlog}")
export PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=$PWD/.ci

# need PROGRAM[:PACKAGES]... installs Debian's packages. A program may be the pattern of a path.
need() {
  local it missing=
  for it; do
    command -v "${it%:*}" >/dev/null || compgen -G "${it%:*}" >/dev/null || missing+=" ${it#*:}"
  done
  [ -z "$missing" ] || { apt-get update -qq && apt-get install -y -qq --no-install-recommends $missing >/dev/null; }
}

# need_python [REQUIREMENTS] sets `python` to an interpreter with the clients, in .ci/venv or in `$venv`.
need_python() {
  local folder=${venv:-$PWD/.ci/venv}
  python=$folder/bin/python
  [ -x "$python" ] || python3 -m venv "$folder"
  "$python" -m pip install -q --disable-pip-version-check -r .ci/requirements.txt ${1:+-r "$1"}
}

need_seaweedfs() {
  [ -x target/seaweedfs/bin/weed ] || micromamba create --quiet --yes --prefix "$PWD/target/seaweedfs" -c conda-forge seaweedfs=4.18
}

need_kafkajs() {
  need npm
  npm install --prefix .ci/groups --silent --no-audit --no-fund --no-package-lock --ignore-scripts
}

maven() {
  need mvn:maven javac:default-jdk-headless
  # This JVM lives for seconds, too short to earn back what its optimising compiler costs.
  MAVEN_OPTS="${MAVEN_OPTS:-} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC" mvn --quiet --batch-mode \
    --global-settings .ci/ecosystem/maven/settings.xml "$@"
}

# build_java JARS CLASSES SOURCE...
build_java() { javac -J-XX:TieredStopAtLevel=1 -proc:none -cp "$1/*" -d "$2" "${@:3}"; }

# build_go FOLDER PROGRAM also checks the formatting. With `cgo=1` it may link C.
build_go() (
  PATH=$PATH:/usr/local/go/bin
  command -v go >/dev/null || { echo "go is neither on PATH nor in /usr/local/go/bin"; exit 1; }
  cd "$1"
  [ -z "$(gofmt -l .)" ] || { gofmt -d .; exit 1; }
  # Without optimisation the first build is much shorter.
  CGO_ENABLED=${cgo:-0} go build -buildvcs=false -gcflags='all=-N -l' -o "$2" .
)
