apiVersion: v1
kind: Service
metadata:
  name: app-leader
  labels:
    app.kubernetes.io/name: app
spec:
  selector:
    app.kubernetes.io/name: app
    role: leader
  ports:
    - port: 8080
