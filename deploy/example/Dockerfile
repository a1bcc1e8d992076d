# docker build -t billing:1 deploy/example
FROM docker.io/library/debian:trixie-slim
RUN apt-get -qq update \
    && apt-get -qq -y --no-install-recommends install python3 python3-psycopg2 \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /app
COPY loop.py service.py sidecar.py ./
USER 10001:10001
# Without a shell in between, so that the service gets SIGTERM.
ENTRYPOINT ["python3", "service.py"]
CMD ["serve"]
