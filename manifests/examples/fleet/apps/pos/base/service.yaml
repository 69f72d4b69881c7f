apiVersion: v1
kind: Service
metadata:
  name: pos
spec:
  selector: {app: pos}
  ports:
    - {name: http, port: 80, targetPort: http}
