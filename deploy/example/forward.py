"""A server whose followers redirect writes to the leader. It uses gavel's Python client.

forward.md shows how to start its sidecar.
"""

from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from gavel import Gavel

gavel = Gavel()


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:  # reads and /healthz: any replica
        self.send_response(200)
        self.end_headers()

    def do_POST(self) -> None:
        holder = gavel.holder()
        if gavel.is_leader():
            self.send_response(204)  # do the write here
        elif holder and holder.address and not holder.is_self:
            self.send_response(307)
            self.send_header("Location", holder.address + self.path)
        else:  # between two leaders
            self.send_response(503)
            self.send_header("Retry-After", "1")
        self.end_headers()


ThreadingHTTPServer(("", 8080), Handler).serve_forever()
