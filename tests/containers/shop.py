"""The files of a web shop with a worker, a migration, PostgreSQL and Redis, and of its client."""

from tests.containers.stock_images import DATA, POSTGRES, REDIS

PORT = 8080

COMPOSE = f"""\
x-app: &app
  image: shop
  env_file: app.env
  secrets: [token]

services:
  web:
    <<: *app
    build:
      context: app
      args: {{VERSION: "${{VERSION}}"}}
    command: python3 /app.py web
    ports: ["{PORT}:8080"]
    networks:
      default:
      edge: {{aliases: [shop]}}
    depends_on:
      migrate: {{condition: service_completed_successfully}}
      cache: {{condition: service_started}}
    healthcheck:
      test: [CMD, python3, /app.py, check]
      timeout: 1s
      interval: 5s
    deploy:
      resources:
        limits: {{memory: 256M}}
  worker:
    <<: *app
    command: [python3, /app.py, "${{WORKER:-worker}}"]
    restart: always
    depends_on: [web]
  migrate:
    <<: *app
    command: python3 /app.py migrate
    depends_on:
      db: {{condition: service_healthy}}
  db:
    image: {POSTGRES}
    volumes: ["rows:{DATA}"]
    stop_grace_period: 2m
    healthcheck:
      test: pg_isready -h 127.0.0.1
  cache:
    image: {REDIS}
    command: redis-server --protected-mode no --appendonly yes

networks:
  edge: {{external: true}}
volumes:
  rows:
secrets:
  token: {{file: token.txt}}
"""

DOCKERFILE = """\
FROM localhost/python
ARG VERSION
ENV VERSION=$VERSION
COPY app.py /app.py
"""

APP = r"""
import os, signal, socket, struct, sys, time
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
VERSION = os.environ.get("VERSION")

def sql(query):
    with socket.create_connection((os.environ["DATABASE"], 5432), 5) as server:
        login, text = b"\0\3\0\0user\0postgres\0\0", query.encode() + b"\0"
        server.sendall(struct.pack("!I", len(login) + 4) + login)
        answers, ready = server.makefile("rb"), 0
        while ready < 2:
            kind, size = struct.unpack("!cI", answers.read(5))
            body = answers.read(size - 4)
            if kind == b"E":
                raise OSError(body)
            ready += kind == b"Z"
            if kind == b"Z" and ready == 1:
                server.sendall(b"Q" + struct.pack("!I", len(text) + 4) + text)
        server.sendall(b"X\0\0\0\4")

def redis(command):
    with socket.create_connection((os.environ["CACHE"], 6379), 5) as server:
        server.sendall(command.encode() + b"\r\n")
        return server.recv(4096).split()

def answer(path):
    if path.startswith("/order/"):
        sql(f"INSERT INTO orders VALUES ({int(path[7:])})")
        if "CACHE" in os.environ:
            redis(f"RPUSH mail {path[7:]}")
    return f"version {VERSION}"

def web():
    server = socket.create_server(("", 8080))
    while True:
        with server.accept()[0] as client:
            try:
                text = answer(client.recv(4096).split()[1].decode())
                client.sendall(f"HTTP/1.0 200 OK\r\n\r\n{text}".encode())
            except (OSError, IndexError, struct.error) as error:
                print(error, flush=True)

def worker():
    while True:
        try:
            if (reply := redis("BLPOP mail 2"))[-1].isdigit():
                sql(f"INSERT INTO mails VALUES ({int(reply[-1])})")
        except (OSError, IndexError, struct.error):
            time.sleep(1)

def migrate():
    for table in ("orders", "mails", "migrations"):
        sql(f"CREATE TABLE IF NOT EXISTS {table} (id int)")
    sql(f"INSERT INTO migrations VALUES ({VERSION})")
    print("migrated to", VERSION)

def check():
    socket.create_connection(("127.0.0.1", 8080), 5).close()

def crash():
    time.sleep(1)
    sys.exit("the worker has crashed")

globals()[sys.argv[1]]()
"""

CLIENT = f"""\
import itertools, sys, time, urllib.request
opener = urllib.request.build_opener(urllib.request.ProxyHandler({{}}))
for number in itertools.count(int(sys.argv[2])):
    try:
        address = sys.argv[3:][number % len(sys.argv[3:])]
        url = f"http://{{address}}:{PORT}/order/{{number}}"
        if b"version" in opener.open(url, timeout=5).read():
            with open(sys.argv[1], "a") as confirmed:
                print(number, file=confirmed)
    except Exception:
        pass
    time.sleep(0.25)
"""
"""Places orders at each address in turn, and writes the confirmed ones to a file."""
