#!/bin/sh
# What the job of a build runs, in its sandbox. The arguments are options of `buildah build`.
#
#   sources/      the folder `context`, the `Dockerfile`, and the empty file `ignore`
#   image/        gets manifest.json, config.json, and each layer that isn't in KNOWN_LAYERS
#   IMAGE         a name for the image in the cache
#   CACHE         the folder that is kept for the next build; empty for the host's own Buildah, which has one
#   HAS_BIND_MOUNT  true if a RUN of the Dockerfile has one
set -eu
exec >&2
cd "$MESOS_SANDBOX"
mkdir image
layout=$PWD/layout
[ -w "${HOME:-}" ] || export HOME="$PWD"

use_cache() {
    mkdir -p "$CACHE/tmp" /etc/containers/registries.conf.d
    CACHE=$(cd "$CACHE" && pwd)
    # Buildah's own locks and mounts don't work across containers.
    exec 9>"$CACHE/lock"
    flock -n 9 || { echo "waiting for another build of this namespace" && flock 9; }
    # As in Docker, a short name is one of Docker Hub.
    echo 'unqualified-search-registries = ["docker.io"]' >/etc/containers/registries.conf.d/00-meros.conf
    printf '[storage]\ndriver = "overlay"\ngraphroot = "%s/storage"\nrunroot = "%s/run"\n' "$CACHE" "$PWD" >storage.conf
    export CONTAINERS_STORAGE_CONF="$PWD/storage.conf" TMPDIR="$CACHE/tmp"
    layout=$CACHE/layouts/$IMAGE
    mkdir -p "$layout"
    # A build that was stopped has left its containers.
    [ ! -e "$CACHE/unfinished" ] || buildah rm --all >/dev/null
    touch "$CACHE/unfinished"
}

# Once a week, the steps of earlier builds go. Those of each image's last stage stay.
tidy_cache() {
    week=$(($(date +%s) / 604800))
    [ "$(cat "$CACHE/week" 2>/dev/null || echo $week)" = $week ] || buildah prune >/dev/null || true
    echo $week >"$CACHE/week"
    rm "$CACHE/unfinished"
}

# An agent without root has one user for a container, and Buildah can't make a namespace with one.
if [ -n "$CACHE" ] && [ "$(cat /proc/self/setgroups)" = deny ]; then
    export STORAGE_OPTS=overlay.ignore_chown_errors=true
    buildah() { unshare -r -m buildah "$@"; }
    trap '[ $? = 0 ] || echo "this agent runs without root, where RUN fails: run it as root, or build with --local"' EXIT
fi

# As root, Buildah would ask for higher limits than the agent may have.
limit() { sed -n "s/^Max $2  *[^ ]*  *\([0-9][0-9]*\) .*/--ulimit=$1=\1:\1/p" /proc/self/limits; }
for option in $(limit nofile "open files") $(limit nproc processes); do set -- "$option" "$@"; done

[ -z "$CACHE" ] || use_cache
if [ "$HAS_BIND_MOUNT" = true ]; then
    case $(buildah --version) in
        *"version 1."[0-3][0-9].* | *"version 1.4"[0-4].*)
            echo "no cache is used: Buildah before 1.45 overlooks changed files in a RUN with a bind mount"
            set -- --no-cache "$@"
            ;;
    esac
fi
# Only Docker's format has HEALTHCHECK. The job's container is the build's boundary.
buildah build --isolation chroot --network host --layers --format docker --tag "localhost/$IMAGE" --iidfile id \
    --file sources/Dockerfile --ignorefile sources/ignore "$@" sources/context </dev/null 9>&-

# The layout keeps the compressed layers for the next build. Its configuration would lack the HEALTHCHECK.
echo "compressing the new layers"
buildah push --quiet --compression-level 1 --digestfile digest "$(cat id)" "oci:$layout:last"
buildah inspect --type image --format '{{.Config}}' "$(cat id)" >image/config.json
cp "$layout/blobs/sha256/$(cut -d : -f 2 digest)" image/manifest.json
for blob in "$layout"/blobs/sha256/*; do
    digits=${blob##*/}
    if ! grep -q "$digits" image/manifest.json digest; then
        rm "$blob"
    elif ! echo "$KNOWN_LAYERS" | grep -q "$digits"; then
        cp "$blob" image/
    fi
done
printf '{"schemaVersion":2,"manifests":[]}' >"$layout/index.json"
chmod -R a+rX image
[ -z "$CACHE" ] || tidy_cache
