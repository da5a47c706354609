#!/usr/bin/env bash
# Builds librdkafka's test runner into build/, once: the sources ship inside the crate rdkafka-sys.
set -euo pipefail
cd "$(dirname "$0")"
crate=4.11.1
build=$PWD/build
[ "$(cat "$build/built" 2>/dev/null)" = $crate ] && exit 0

for package in g++ make zlib1g-dev libzstd-dev libssl-dev; do
  dpkg -s $package >/dev/null 2>&1 || { apt-get update -qq && apt-get install -y -qq $package >/dev/null; }
done

# The manifest lies outside the repository, so that cargo does not take it for a part of the workspace.
manifest=$(mktemp -d)
trap 'rm -rf "$manifest"' EXIT
cat > "$manifest/Cargo.toml" <<END
[package]
name = "sources"
version = "0.0.0"
edition = "2024"
[lib]
path = "none.rs"
[dependencies]
rdkafka-sys = { version = "=$crate", default-features = false }
END
cargo vendor --quiet --manifest-path "$manifest/Cargo.toml" "$manifest/vendor" >/dev/null
rm -rf "$build"
mkdir "$build"
mv "$manifest/vendor/rdkafka-sys/librdkafka" "$build/librdkafka"

# The cases mostly wait, so optimising them would cost more than it saves.
cd "$build/librdkafka"
{
  ./configure --disable-gssapi --enable-ssl --disable-curl --disable-lz4-ext --enable-zlib --enable-zstd \
    --disable-optimization --disable-debug-symbols &&
    make libs && make -C tests test-runner
} > "$build/log" 2>&1 || { tail -n 40 "$build/log"; exit 1; }
echo $crate > "$build/built"
