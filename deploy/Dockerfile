# Build from the repository root: docker build -f deploy/Dockerfile -t raftmq:0.6.0 .
# The base image must provide Node.js 26.10 or later, npm, Bash and a user with id 1000.
ARG BASE_IMAGE=docker.io/library/node:26-slim

FROM ${BASE_IMAGE} AS build
WORKDIR /opt/raftmq
COPY .npmrc package.json package-lock.json ./
RUN npm ci --ignore-scripts
COPY . .
RUN npm run build && npm prune --omit=dev --ignore-scripts && rm -r dist/packages && chmod -R a+rX .

FROM ${BASE_IMAGE}
LABEL org.opencontainers.image.title="RaftMQ" org.opencontainers.image.licenses="Apache-2.0"
COPY --from=build /opt/raftmq/package.json /opt/raftmq/LICENSE /opt/raftmq/
COPY --from=build /opt/raftmq/node_modules /opt/raftmq/node_modules
COPY --from=build /opt/raftmq/dist /opt/raftmq/dist
COPY --from=build /opt/raftmq/bin /opt/raftmq/bin
COPY --from=build /opt/raftmq/conf /opt/raftmq/conf
# Brokers and name servers keep their data in /var/lib/raftmq. Mount a volume there.
RUN ln -s /opt/raftmq/bin/mq* /usr/local/bin/ && ln -s /opt/raftmq/bin/docker-raftmq.sh /usr/local/bin/raftmq && \
  install -d -o 1000 -g 1000 -m 700 /var/lib/raftmq
# The layout of apache/rocketmq (docs/operations/rocketmq-image.md). The directory of every version is the same one, so a
# file that is mounted into any of them is used. The name rocketmq is user 1000 here, and group 3000 may write as well,
# for volumes that belong to RocketMQ's user. `sh` is Bash, because health checks open /dev/tcp with it.
ENV ROCKETMQ_HOME=/home/rocketmq/rocketmq-5.5.1 ROCKETMQ_VERSION=5.5.1
RUN echo 'rocketmq:x:1000:1000::/home/rocketmq:/bin/bash' >>/etc/passwd && echo 'rocketmq:x:1000:' >>/etc/group && \
  echo 'rocketmq3000:x:3000:3000::/home/rocketmq:/bin/bash' >>/etc/passwd && echo 'rocketmq3000:x:3000:' >>/etc/group && \
  install -d -o 1000 -g 3000 -m 775 /home/rocketmq "$ROCKETMQ_HOME" "$ROCKETMQ_HOME/bin" "$ROCKETMQ_HOME/conf" && \
  install -d -o 1000 -g 3000 -m 770 /home/rocketmq/store /home/rocketmq/logs /home/rocketmq/namesrv && \
  install -o 1000 -g 3000 -m 664 /opt/raftmq/conf/* "$ROCKETMQ_HOME/conf" && \
  ln -s /opt/raftmq/bin/mq* /opt/raftmq/bin/docker-entrypoint.sh "$ROCKETMQ_HOME/bin" && \
  ln -sf "$(command -v bash)" /bin/sh && \
  bash -c 'for version in 4.{5..8}.{0..2} 4.9.{0..8} 5.{0..4}.{0..4} 5.5.0; do ln -s rocketmq-5.5.1 "/home/rocketmq/rocketmq-$version"; done'
# The raftmq command changes HOME and the working directory to /var/lib/raftmq. A server follows its volume in any of the homes.
ENV HOME=/home/rocketmq RAFTMQ_IMAGE_HOMES=/var/lib/raftmq:/home/rocketmq:/root NODE_ENV=production UV_THREADPOOL_SIZE=8
WORKDIR $ROCKETMQ_HOME/bin
# Numeric, so that Kubernetes can verify runAsNonRoot.
USER 1000:1000
# Name server, broker, its VIP channel, peers, gRPC, proxy remoting, console and metrics.
EXPOSE 9876 10911 10909 40911 8081 8080 8090 5557
ENTRYPOINT ["/opt/raftmq/bin/docker-entrypoint.sh"]
CMD ["--help"]
