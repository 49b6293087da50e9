# SPDX-License-Identifier: Apache-2.0
#
# A drop-in replacement for apache/rocketmq, with the same commands, paths, user and environment. Build it with
# `make image`, or with `docker build --tag rocketd .`; neither needs Go on this machine.

FROM golang:1.27 AS build
# Overrides Go's default module proxy.
ARG GOPROXY
# The commit for `rocketd --version`, because .git is not in the build context.
ARG ROCKETD_COMMIT
ARG TARGETARCH
WORKDIR /source
COPY . .
RUN sh packaging/tree linux "${TARGETARCH:-$(go env GOARCH)}" /release && sh packaging/image/layout.sh /release /image

FROM busybox:1.38
COPY --from=build /image /
ENV ROCKETMQ_VERSION=5.5.0 \
	ROCKETMQ_HOME=/home/rocketmq/rocketmq-5.5.0 \
	ROCKETD_LOG_STDOUT=true \
	PATH=/home/rocketmq/rocketmq-5.5.0/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
# The user rocketmq of apache/rocketmq. It is numeric so that Kubernetes can verify runAsNonRoot.
USER 3000
WORKDIR /home/rocketmq/rocketmq-5.5.0/bin
# For the data of containers without a mount; see packaging/image/home.sh. A volume at the store's own path would hide a
# mount at /home/rocketmq, and take precedence over one at /root/store.
VOLUME /var/lib/rocketd
EXPOSE 8080 8081 9876 10909 10911 10912
# The long start period allows for a large store or a slow Java NameServer.
HEALTHCHECK --interval=5s --timeout=5s --start-period=10m CMD ["/healthy.sh"]
ENTRYPOINT ["/entrypoint.sh"]
CMD ["standalone"]
