"""The programs that run on the lab's systems, as text for their `python3`."""

from services.lib.machine.identity import PATHS
from tests.clusters.secure.provisioned import GRANTED_PREFIX

KEYS = f"{GRANTED_PREFIX}written/"
ACKNOWLEDGED = "/var/tmp/acknowledged"
BACKUP_PORT = 8080
BACKUP_DIRECTORY = "/var/tmp/backups"

WRITER = f"""
import base64, http.client, itertools, json, random, ssl, time
with open("{ACKNOWLEDGED}", "a", buffering=1) as log:
    for number in itertools.count():
        time.sleep(0.5)
        try:
            tls = ssl.create_default_context(cafile="{PATHS.ca}")
            tls.load_cert_chain("{PATHS.certificate}", "{PATHS.key}")
            url = random.choice(open("{PATHS.endpoints}").read().strip().split(","))
            etcd = http.client.HTTPSConnection(url.removeprefix("https://"), timeout=2, context=tls)
            key = base64.b64encode(b"{KEYS}%d" % number).decode()
            etcd.request("POST", "/v3/kv/put", json.dumps(dict(key=key)))
            if etcd.getresponse().status == 200:
                print(number, file=log)
        except (OSError, http.client.HTTPException):
            pass
"""
"""Writes numbered keys to any member that the worker knows, and logs the acknowledged numbers."""

BACKUP_SERVER = f"""
import http.server, os
class Handler(http.server.SimpleHTTPRequestHandler):
    def do_PUT(self):
        with open(self.translate_path(self.path), "wb") as file:
            file.write(self.rfile.read(int(self.headers["Content-Length"])))
        self.done()
    def do_DELETE(self):
        os.unlink(self.translate_path(self.path))
        self.done()
    def done(self):
        self.send_response(204)
        self.end_headers()
    def address_string(self):
        return self.client_address[0]
os.makedirs("{BACKUP_DIRECTORY}")
os.chdir("{BACKUP_DIRECTORY}")
http.server.ThreadingHTTPServer(("", {BACKUP_PORT}), Handler).serve_forever()
"""
