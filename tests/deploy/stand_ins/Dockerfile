# Stand-ins for the official images that the Compose files name, with Debian's versions of the servers.
FROM localhost/bare-debian AS debian
ARG APT_PROXY
RUN echo "Acquire::http::Proxy \"$APT_PROXY\";" >/etc/apt/apt.conf.d/proxy

FROM debian AS servers
RUN mkdir /etc/postgresql-common && echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.conf \
    && apt-get -qq update \
    && DEBIAN_FRONTEND=noninteractive apt-get -qq -y --no-install-recommends -o Dpkg::Options::=--force-unsafe-io \
        install postgresql-17 prometheus redis-server

FROM servers AS redis
# The official image is compiled without the protected mode.
RUN printf '#!/bin/sh\nexec /usr/bin/redis-server "$@" --protected-mode no\n' >/usr/local/bin/redis-server \
    && chmod +x /usr/local/bin/redis-server
WORKDIR /data
CMD ["redis-server"]

FROM servers AS postgres
ENV PGDATA=/var/lib/postgresql/data PATH=/usr/lib/postgresql/17/bin:$PATH
RUN install -d -o postgres -m 0700 $PGDATA
COPY postgres.sh /
VOLUME $PGDATA
USER postgres
STOPSIGNAL SIGINT
CMD ["sh", "/postgres.sh"]

FROM servers AS prometheus
USER prometheus
CMD ["prometheus", "--config.file", "/etc/prometheus/prometheus.yml"]
