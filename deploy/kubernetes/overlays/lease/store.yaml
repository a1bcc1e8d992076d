apiVersion: apps/v1
kind: Deployment
metadata:
  name: app
spec:
  template:
    spec:
      initContainers:
        - name: gavel
          env:
            - name: GAVEL_STORE
              value: kubernetes
          volumeMounts:
            - mountPath: /etc/gavel/store
              $patch: delete
      volumes:
        - name: store
          $patch: delete
