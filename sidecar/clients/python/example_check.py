from gavel import Gavel

gavel = Gavel()          # finds the sidecar's socket
if token := gavel.token():
    print("write with", token)
