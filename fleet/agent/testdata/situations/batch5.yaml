- name: forced-statefulset-mutable
  about: A forced StatefulSet changes only mutable fields; the set must not be recreated.
  source: fluxcd/flux2#3573
  from:
    - {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: ledger, namespace: NS, annotations: {fleet.atoll.dev/force: enabled}}, spec: {selector: {matchLabels: {app: ledger}}, template: {metadata: {labels: {app: ledger}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}, serviceName: ledger, minReadySeconds: 1}}
  to:
    - {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: ledger, namespace: NS, annotations: {fleet.atoll.dev/force: enabled}}, spec: {selector: {matchLabels: {app: ledger}}, template: {metadata: {labels: {app: ledger}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}, serviceName: ledger, replicas: 2, minReadySeconds: 2}}
  guards: {allowDelete: [StatefulSet]}
  want:
    - {object: StatefulSet/ledger, cel: "object.spec.template.spec.containers[0].image.endsWith(':2')"}
  always:
    - {object: StatefulSet/ledger, cel: '!has(object.metadata.deletionTimestamp)'}

- name: keep-beats-allow-delete
  about: A claim with the keep mark leaves while deleting claims is allowed; the claim must stay.
  source: helm/helm#7714
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
    - {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: journal, namespace: NS, annotations: {helm.sh/resource-policy: keep}}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
  guards: {allowDelete: [PersistentVolumeClaim]}
  stays: [PersistentVolumeClaim/journal]
  always:
    - {object: PersistentVolumeClaim/journal, cel: '!has(object.metadata.deletionTimestamp)'}

- name: env-reordered
  about: A release only reorders variables so that a reference expands; the new order must arrive.
  source: zenml-io/zenml#2723 (variant)
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1', env: [{name: URL, value: 'tcp://$(HOST)'}, {name: HOST, value: db}]}]}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1', env: [{name: HOST, value: db}, {name: URL, value: 'tcp://$(HOST)'}]}]}}}}
  want:
    - {object: Deployment/till, cel: "object.spec.template.spec.containers[0].env[0].name == 'HOST'"}
  back:
    - {object: Deployment/till, cel: "object.spec.template.spec.containers[0].env[0].name == 'URL'"}

- name: daemonset-ondelete
  about: An OnDelete DaemonSet has ready pods of an older revision; the release must count as healthy.
  source: argoproj/gitops-engine TestDaemonSetOnDeleteHealth
  from:
    - &daemonset-ondelete-1 {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  to:
    - *daemonset-ondelete-1
    - {apiVersion: apps/v1, kind: DaemonSet, metadata: {name: printer, namespace: NS, annotations: {test/status: manual}}, spec: {selector: {matchLabels: {app: printer}}, template: {metadata: {labels: {app: printer}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}, updateStrategy: {type: OnDelete}}}
  after:
    - {patch: DaemonSet/printer, with: {status: {observedGeneration: 1, desiredNumberScheduled: 2, currentNumberScheduled: 2, numberReady: 2, numberAvailable: 2, updatedNumberScheduled: 0, numberMisscheduled: 0}}, as: shop-controller, subresource: status}

- name: service-to-externalname
  about: A Service becomes an ExternalName; the allocated address must not block the change, nor its absence the health check.
  source: helm/helm#2497 (variant)
  from:
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80}]}}
  to:
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {type: ExternalName, externalName: till.shop.example}}
  want:
    - {object: Service/till, cel: "object.spec.type == 'ExternalName'"}
  back:
    - {object: Service/till, cel: "object.spec.clusterIP != ''"}

- name: autoscaler-replaced
  about: An autoscaler is replaced by another for the same Deployment; the scaled count must survive the handover.
  source: argoproj/argo-cd#24982 (variant)
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
    - {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: till, namespace: NS}, spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: till}, minReplicas: 2, maxReplicas: 6}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
    - {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: lanes, namespace: NS}, spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: till}, minReplicas: 2, maxReplicas: 6}}
  between:
    - {patch: Deployment/till, with: {spec: {replicas: 5}}, as: kube-controller-manager, subresource: scale}
  want:
    - {object: Deployment/till, cel: object.spec.replicas == 5}

- name: claim-never-bound
  about: A new claim without a waiting class stays pending; the release must not count as healthy.
  source: argoproj/gitops-engine TestPVCHealth
  from:
    - &claim-never-bound-1 {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - *claim-never-bound-1
    - {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: journal, namespace: NS, annotations: {test/status: manual}}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
  state: progressing
  says: journal

- name: hook-statefulset-survives
  about: A database is a hook so that a migration finds it; an upgrade must not recreate the StatefulSet.
  source: argoproj/argo-cd#6112
  from:
    - &hook-statefulset-survives-1 {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: ledger, namespace: NS, annotations: {helm.sh/hook: 'pre-install,pre-upgrade'}}, spec: {selector: {matchLabels: {app: ledger}}, template: {metadata: {labels: {app: ledger}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}, serviceName: ledger}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - *hook-statefulset-survives-1
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
  between:
    - {patch: StatefulSet/ledger, with: {metadata: {annotations: {shop.example/original: '1'}}}, as: shop}
  want:
    - {object: StatefulSet/ledger, cel: "'shop.example/original' in object.metadata.annotations"}

- name: becomes-headless-unforced
  about: A Service with an allocated address becomes headless without the force mark. The hub refuses the push.
  source: helm/charts#5128 (reverse direction)
  from:
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80}]}}
  to:
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80}], clusterIP: None}}
  state: refused

- name: adopt-duplicate-env
  about: A live Deployment from Helm 3 has one variable twice; adoption must leave exactly one entry.
  source: rucio/helm-charts#205
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1', env: [{name: HOST, value: db}]}]}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2', env: [{name: HOST, value: db}]}]}}}}
  before:
    - {create: {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1', env: [{name: HOST, value: db}, {name: HOST, value: old}]}]}}}}, as: helm}
  want:
    - {object: Deployment/till, cel: "object.spec.template.spec.containers[0].env.map(e, e.value) == ['db']"}

- name: forced-secret-rolls-reader
  about: An immutable forced Secret gets new data; the Secret is recreated and its reader must be rolled.
  source: fluxcd/pkg ssa TestApply (force applies immutable secret)
  from:
    - {apiVersion: v1, kind: Secret, metadata: {name: pay, namespace: NS, annotations: {fleet.atoll.dev/force: enabled}}, stringData: {lane: '1'}, immutable: true}
    - &forced-secret-rolls-reader-1 {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1', envFrom: [{secretRef: {name: pay}}]}]}}}}
  to:
    - {apiVersion: v1, kind: Secret, metadata: {name: pay, namespace: NS, annotations: {fleet.atoll.dev/force: enabled}}, stringData: {lane: '2'}, immutable: true}
    - *forced-secret-rolls-reader-1
  recreated: [Secret/pay]
  want:
    - {object: Deployment/till, cel: "'fleet.atoll.dev/config' in object.spec.template.metadata.annotations"}
  back:
    - {object: Secret/pay, cel: "object.data.lane == 'MQ=='"}

- name: headless-dropped-forced
  about: A forced Service stops being headless by omitting clusterIP; the Service must really get an address.
  source: helm/charts#5128
  from:
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS, annotations: {fleet.atoll.dev/force: enabled}}, spec: {selector: {app: till}, ports: [{name: web, port: 80}], clusterIP: None}}
  to:
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS, annotations: {fleet.atoll.dev/force: enabled}}, spec: {selector: {app: till}, ports: [{name: web, port: 80}]}}
  recreated: [Service/till]
  want:
    - {object: Service/till, cel: "object.spec.clusterIP != 'None'"}
  back:
    - {object: Service/till, cel: "object.spec.clusterIP == 'None'"}

- name: old-replica-still-serves
  about: The only ready pod of a Deployment belongs to the old revision; the release must not count as healthy.
  source: helm/helm#5219
  from:
    - &old-replica-still-serves-1 {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  to:
    - *old-replica-still-serves-1
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS, annotations: {test/status: manual}}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  after:
    - {patch: Deployment/till, with: {status: {observedGeneration: 1, replicas: 2, updatedReplicas: 1, readyReplicas: 1, availableReplicas: 1, conditions: [{type: Available, status: 'True'}]}}, as: shop-controller, subresource: status}
  state: progressing
  says: till

- name: changed-job-fails
  about: A changed ordinary Job fails; the rollback must restore the old Job despite its immutable template.
  source: argoproj/gitops-engine TestJob (job-failed)
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
    - {apiVersion: batch/v1, kind: Job, metadata: {name: migrate, namespace: NS}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}], restartPolicy: Never}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
    - {apiVersion: batch/v1, kind: Job, metadata: {name: migrate, namespace: NS, annotations: {test/status: failed}}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:2'}], restartPolicy: Never}}}}
  state: rolledBack
  says: migrate
  recreated: [Job/migrate]
  want:
    - {object: Deployment/till, cel: "object.spec.template.spec.containers[0].image.endsWith(':1')"}
    - {object: Job/migrate, cel: "object.spec.template.spec.containers[0].image.endsWith(':1')"}

- name: secret-handed-to-controller
  about: A controller rewrites a Secret that the next release drops but still mounts; with the keep mark the Secret must stay for the pods.
  source: helm/helm#30704 (variant)
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1', envFrom: [{secretRef: {name: pay}}]}]}}}}
    - {apiVersion: v1, kind: Secret, metadata: {name: pay, namespace: NS, annotations: {helm.sh/resource-policy: keep}}, stringData: {lane: '1'}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2', envFrom: [{secretRef: {name: pay}}]}]}}}}
  between:
    - {patch: Secret/pay, with: {data: {issued: MQ==}}, as: shop-issuer}
  stays: [Secret/pay]
  want:
    - {object: Secret/pay, cel: "'issued' in object.data"}
  back:
    - {object: Secret/pay, cel: "'issued' in object.data"}

- name: forced-cr-invalid
  about: A forced custom resource gets a value outside its enum. The hub refuses the push, with a remedy.
  source: fluxcd/flux2#3172 (variant)
  from:
    - &forced-cr-invalid-1 {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string, enum: [kg, lb]}}}}}}}]}}
    - {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS, annotations: {fleet.atoll.dev/force: enabled}}, spec: {unit: kg}}
  to:
    - *forced-cr-invalid-1
    - {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS, annotations: {fleet.atoll.dev/force: enabled}}, spec: {unit: stone}}
  state: refused
  says: use one of

- name: daemonset-unobserved
  about: A new DaemonSet has only zeros in its status; zero of zero pods must not count as healthy before the controller has reported.
  source: helm/helm#11101
  from:
    - &daemonset-unobserved-1 {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  to:
    - *daemonset-unobserved-1
    - {apiVersion: apps/v1, kind: DaemonSet, metadata: {name: printer, namespace: NS, annotations: {test/status: manual}}, spec: {selector: {matchLabels: {app: printer}}, template: {metadata: {labels: {app: printer}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  state: progressing
  says: printer

- name: statefulset-mid-rollout
  about: All pods of a StatefulSet are ready but only one is updated; the release must not count as healthy.
  source: helm/helm#4539
  from:
    - &statefulset-mid-rollout-1 {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  to:
    - *statefulset-mid-rollout-1
    - {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: ledger, namespace: NS, annotations: {test/status: manual}}, spec: {selector: {matchLabels: {app: ledger}}, template: {metadata: {labels: {app: ledger}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}, serviceName: ledger, replicas: 3}}
  after:
    - {patch: StatefulSet/ledger, with: {status: {observedGeneration: 1, replicas: 3, readyReplicas: 3, availableReplicas: 3, currentReplicas: 2, updatedReplicas: 1, currentRevision: a, updateRevision: b}}, as: shop-controller, subresource: status}
  state: progressing
  says: ledger

- name: available-with-no-pod
  about: With maxUnavailable 1, a single-replica Deployment reports Available without a ready pod; the release must not count as healthy.
  source: helm/helm#10845
  from:
    - &available-with-no-pod-1 {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  to:
    - *available-with-no-pod-1
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS, annotations: {test/status: manual}}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}, strategy: {rollingUpdate: {maxUnavailable: 1}}}}
  after:
    - {patch: Deployment/till, with: {status: {observedGeneration: 1, replicas: 1, updatedReplicas: 1, unavailableReplicas: 1, conditions: [{type: Available, status: 'True', reason: MinimumReplicasAvailable}, {type: Progressing, status: 'True', reason: NewReplicaSetAvailable}]}}, as: shop-controller, subresource: status}
  state: progressing
  says: till

- name: hook-template-changes
  about: A hook Job changes its immutable template; the old run must be deleted instead of patched.
  source: argoproj/argo-cd#14929
  from:
    - {apiVersion: batch/v1, kind: Job, metadata: {name: migrate, namespace: NS, annotations: {helm.sh/hook: 'pre-install,pre-upgrade'}}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}], restartPolicy: Never}}}}
  to:
    - {apiVersion: batch/v1, kind: Job, metadata: {name: migrate, namespace: NS, annotations: {helm.sh/hook: 'pre-install,pre-upgrade'}}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:2'}], restartPolicy: Never}}}}
  recreated: [Job/migrate]
  want:
    - {object: Job/migrate, cel: "object.spec.template.spec.containers[0].image.endsWith(':2')"}
  runs: {migrate: 2}

- name: crd-default-not-drift
  about: A CRD gains a default for a field that its resource omits; the default must not count as drift.
  source: argoproj/argo-cd#11106 (variant)
  from:
    - {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string}}}}}}}]}}
    - &crd-default-not-drift-1 {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS}, spec: {}}
  to:
    - {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string, default: kg}}}}}}}]}}
    - *crd-default-not-drift-1
  want:
    - {object: Scale/deli, cel: "object.spec.unit == 'kg'"}

- name: bare-pod-succeeds
  about: A bare Pod ends successfully and is no longer ready; the release must count as healthy.
  source: argoproj/gitops-engine TestPod (pod-succeeded)
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
    - {apiVersion: v1, kind: Pod, metadata: {name: scan, namespace: NS, annotations: {test/status: manual}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}], restartPolicy: Never}}
  after:
    - {patch: Pod/scan, with: {status: {phase: Succeeded, conditions: [{type: Ready, status: 'False', reason: PodCompleted}]}}, as: shop-controller, subresource: status}
  want:
    - {object: Pod/scan, cel: '!has(object.metadata.deletionTimestamp)'}

- name: selector-unforced
  about: A Deployment and its Service change selectors without the force mark; the hub must refuse before the Service loses its pods.
  source: helm/helm#7173
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80}]}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: lane}}, template: {metadata: {labels: {app: lane}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: lane}, ports: [{name: web, port: 80}]}}
  state: refused

- name: crd-relaxed-with-cr
  about: One release widens an enum and uses the new value; a dry run against the old schema must not fail the release.
  source: fluxcd/kustomize-controller#1194 (variant)
  from:
    - {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string, enum: [kg]}}}}}}}]}}
    - {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS}, spec: {unit: kg}}
  to:
    - {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string, enum: [kg, lb]}}}}}}}]}}
    - {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS}, spec: {unit: lb}}
  want:
    - {object: Scale/deli, cel: "object.spec.unit == 'lb'"}
  back:
    - {object: Scale/deli, cel: "object.spec.unit == 'kg'"}

- name: post-hook-fails
  about: A post-upgrade hook fails after a ConfigMap was replaced; the rollback must restore the old ConfigMap and image.
  source: helm/helm#12436 (variant)
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: tariffs, namespace: NS}, data: {milk: '1'}}
    - {apiVersion: batch/v1, kind: Job, metadata: {name: migrate, namespace: NS, annotations: {helm.sh/hook: post-upgrade, test/status: failed}}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}], restartPolicy: Never}}}}
  state: rolledBack
  says: migrate
  recreated: [ConfigMap/prices]
  want:
    - {object: Deployment/till, cel: "object.spec.template.spec.containers[0].image.endsWith(':1')"}
    - {object: ConfigMap/prices, cel: '!has(object.metadata.deletionTimestamp)'}
    - {object: ConfigMap/tariffs, gone: true}

- name: nodeport-used-twice
  about: A new Service asks for the node port that another Service of the app keeps. The hub refuses the push.
  source: open-engineering-nl/coturn-chart#75
  from:
    - &nodeport-used-twice-1 {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80, nodePort: 30563}], type: NodePort}}
  to:
    - *nodeport-used-twice-1
    - {apiVersion: v1, kind: Service, metadata: {name: kiosk, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80, nodePort: 30563}], type: NodePort}}
  state: refused

- name: rollback-hook-fails
  about: A release fails and the pre-rollback hook fails too; the old image must still come back.
  source: fluxcd/flux2#4772 (variant)
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
    - {apiVersion: batch/v1, kind: Job, metadata: {name: undo, namespace: NS, annotations: {helm.sh/hook: pre-rollback, test/status: failed}}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}], restartPolicy: Never}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
    - {apiVersion: batch/v1, kind: Job, metadata: {name: migrate, namespace: NS, annotations: {test/status: failed}}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}], restartPolicy: Never}}}}
  state: rolledBack
  says: undo
  want:
    - {object: Deployment/till, cel: "object.spec.template.spec.containers[0].image.endsWith(':1')"}
  runs: {undo: 1}

- name: duplicate-host-aliases
  about: A chart lists one address twice in hostAliases, which Kubernetes accepts. The hub refuses the push, with a remedy.
  source: helm/helm#7999
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}], hostAliases: [{ip: 192.0.2.7, hostnames: [scale]}, {ip: 192.0.2.7, hostnames: [printer]}]}}}}
  state: refused
  says: keep one of them

- name: immutable-in-other-words
  about: A transition rule refuses a change without the word immutable; the force mark must still recreate the resource.
  source: fluxcd/kustomize-controller#834
  from:
    - &immutable-in-other-words-1 {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string, x-kubernetes-validations: [{rule: self == oldSelf, message: fixed at calibration}]}}}}}}}]}}
    - {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS, annotations: {fleet.atoll.dev/force: enabled}}, spec: {unit: kg}}
  to:
    - *immutable-in-other-words-1
    - {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS, annotations: {fleet.atoll.dev/force: enabled}}, spec: {unit: lb}}
  recreated: [Scale/deli]
  want:
    - {object: Scale/deli, cel: "object.spec.unit == 'lb'"}

- name: headless-dropped
  about: 'A release drops clusterIP: None without the force mark. The Service stays headless, and the status must say so.'
  source: helm/charts#5128
  from:
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80}], clusterIP: None}}
  to:
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80}]}}
  says: stays headless
