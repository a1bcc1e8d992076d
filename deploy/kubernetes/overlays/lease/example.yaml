# The example application prints "leader TOKEN" or "follower HOLDER" at each change. Replace it with yours.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: app
spec:
  template:
    spec:
      containers:
        - name: app
          image: gavel:0.18.0
          command: ["/usr/bin/gavelctl", "watch", "app"]
