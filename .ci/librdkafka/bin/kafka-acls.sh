#!/usr/bin/env bash
# Cases call Kafka's script of this name. This one passes its arguments to `seedlog acl`.
set -euo pipefail
words=()
for word; do
  case $word in
    --add) action=add ;;
    --remove) action=delete ;;
    --force) ;;
    --allow-host | --deny-host) words+=(--host) ;;
    *) words+=("$word") ;;
  esac
done
exec "$SEEDLOG" acl "$action" "${words[@]}"
