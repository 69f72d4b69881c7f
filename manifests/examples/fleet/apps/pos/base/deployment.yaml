apiVersion: apps/v1
kind: Deployment
metadata:
  name: pos
spec:
  replicas: 2
  selector:
    matchLabels: {app: pos}
  template:
    metadata:
      labels: {app: pos}
    spec:
      priorityClassName: trade
      securityContext: {runAsNonRoot: true, runAsUser: 10001, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: pos
          image: registry.atoll.test/hello:1
          env:
            - {name: VERSION, value: "2026.11"}
            - {name: SHOP, value: "${site}"}
            - {name: LANES, value: "lanes-${lanes}"}
            - {name: SELF_CHECKOUT, value: "self-checkout-${selfCheckout}"}
            - {name: LEDGER, value: "http://ledger.shop.svc:8080"}
          ports:
            - {name: http, containerPort: 8080}
          readinessProbe:
            httpGet: {path: /readyz, port: http}
          livenessProbe:
            httpGet: {path: /healthz, port: http}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          resources:
            requests: {cpu: 50m, memory: 32Mi}
            limits: {memory: 256Mi}
          volumeMounts:
            - {name: settings, mountPath: /etc/pos}
          lifecycle: {preStop: {sleep: {seconds: 5}}} # keeps serving until every node knows that the pod is ending
      volumes:
        - name: settings
          configMap: {name: pos-settings}
