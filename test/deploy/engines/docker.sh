# Docker and Compose, without a registry.

image=raftmq:$(node -p 'require("./package.json").version')
base_image=$(sed -n 's/^ARG BASE_IMAGE=//p' deploy/Dockerfile)

start_docker() {
  # BuildKit needs the buildx plugin, and asks a registry about base images.
  export DOCKER_BUILDKIT=0
  mkdir -p "$DOCKER_CONFIG/cli-plugins"
  ln -s "$DEPLOY_CLIENTS/bin/docker-compose" "$DOCKER_CONFIG/cli-plugins"
  rm -f /etc/docker/daemon.json
  daemon dockerd --oom-score-adjust "$(cat /proc/self/oom_score_adj)" --exec-opt native.cgroupdriver=cgroupfs
  await docker version
}

# The images have the names that the files in deploy/ use, so that the documented commands work unchanged.
import_base_image() {
  local npm_cache=(-C "$DEPLOY_NPM" npm-cache)
  if [ -n "${DEPLOY_USES_DIST-}" ]; then npm_cache=(); fi
  # The Node.js of conda-forge looks for the configuration of OpenSSL where it was downloaded.
  tar -c -C "$DEPLOY_BASE" . "${npm_cache[@]}" |
    docker import -c 'ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin npm_config_cache=/npm-cache npm_config_offline=true' \
      -c "ENV OPENSSL_CONF=/dev/null npm_config_registry=$(npm config get registry)" - "$base_image" >/dev/null
}

import_compose_images() {
  tar -c -C "$DEPLOY_SERVICES" --exclude=./usr/local . | docker import - services >/dev/null
  derive_image "$(compose_image haproxy)" 'USER haproxy' 'ENTRYPOINT ["haproxy", "-W", "-db"]'
  derive_image "$(compose_image prometheus)" 'RUN install -d -o nobody /prometheus' 'USER nobody' 'ENTRYPOINT ["prometheus"]'
}

compose_image() { grep -o "[^ ]*/$1:.*[0-9]$" deploy/compose/compose.yaml; }

derive_image() { printf '%s\n' 'FROM services' "${@:2}" | docker build --quiet --tag "$1" - >/dev/null; }

build_image() {
  echo "Building $image" >&2
  if [ -z "${DEPLOY_USES_DIST-}" ]; then
    docker build --quiet -f deploy/Dockerfile -t "$image" . >/dev/null
    return
  fi
  image_from_dist . "$image"
}

# image_from_dist CHECKOUT NAME: the last stage of its Dockerfile, with its built files instead of those of the first stage. The
# base image and the dependencies are those of this checkout.
image_from_dist() {
  sed -e '/ AS build$/,/^$/d' -e 's|--from=build /opt/raftmq/||' -e 's|/opt/raftmq/LICENSE|LICENSE|' "$1/deploy/Dockerfile" >/run/Dockerfile
  tar -c --mode=a+rX --exclude=dist/packages -C "$1" package.json LICENSE dist bin conf -C "$DEPLOY_NPM" node_modules -C /run Dockerfile |
    docker build --quiet --build-arg "BASE_IMAGE=$base_image" -t "$2" - >/dev/null
}
