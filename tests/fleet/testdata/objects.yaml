# Objects for TestRecordObjects, of kinds that the shop's apps lack. None of them starts a pod or calls anything.
apiVersion: batch/v1
kind: CronJob
metadata: {name: closing}
spec:
  schedule: 0 22 * * *
  timeZone: Europe/Berlin
  suspend: true
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: close, image: registry.atoll.test/hello:1}]}}}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: stocktaking}
spec:
  suspend: true
  template: {spec: {restartPolicy: Never, containers: [{name: count, image: registry.atoll.test/hello:1}]}}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: kiosk}
spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: kiosk}, maxReplicas: 3}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: kiosk}
spec: {minAvailable: 1, selector: {matchLabels: {app: kiosk}}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: kiosk}
spec: {podSelector: {matchLabels: {app: kiosk}}, ingress: [{ports: [{port: 8080}]}]}
---
apiVersion: v1
kind: ResourceQuota
metadata: {name: kiosks}
spec: {hard: {pods: "10"}}
---
apiVersion: v1
kind: LimitRange
metadata: {name: kiosks}
spec: {limits: [{type: Container, defaultRequest: {memory: 16Mi}}]}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: few-kiosks}
spec:
  matchConstraints: {resourceRules: [{apiGroups: [apps], apiVersions: [v1], operations: [CREATE], resources: [deployments]}]}
  validations: [{expression: object.spec.replicas < 10}]
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: scales}
spec: {spec: {devices: {requests: [{name: scales, exactly: {deviceClassName: scales}}]}}}
