# How the stages of `run` and the steps of `simulator` report what they did. `$scratch` is a folder for their logs.
begin() { echo "== $1"; began=$SECONDS; }
ended() { echo "   $1 in $((SECONDS - began)) s"; }
# logged NAME COMMAND... also writes the command's output into a file, for what is counted in it.
logged() { local log=$scratch/$1; shift; "$@" 2>&1 | tee "$log"; }
# counted LEAST COUNT WHAT ends a stage, and fails one that did too little. Not inside `$(...)`, where its exit would be lost.
counted() { [ "$2" -ge "$1" ] || { echo "   only $2 $3, at least $1 are wanted"; exit 4; }; ended "$2 $3"; }
