- name: namespace-terminating
  about: A release wants a Namespace that is still terminating; the site must wait and then create the Namespace with its contents.
  source: argoproj-labs/argocd-operator#764 (variant)
  from:
    - &namespace-terminating-1 {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  between:
    - {create: {apiVersion: v1, kind: Namespace, metadata: {name: NS-b}}, as: kubectl-create}
    - {create: {apiVersion: v1, kind: ConfigMap, metadata: {name: hold, namespace: NS-b, finalizers: [shop.example/hold]}, data: {milk: '1'}}, as: kubectl-create}
    - {delete: Namespace/NS-b}
  to:
    - *namespace-terminating-1
    - {apiVersion: v1, kind: Namespace, metadata: {name: NS-b}}
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS-b}, data: {milk: '1'}}
  after:
    - {patch: ConfigMap/hold, with: {metadata: {finalizers: null}}, as: shop-controller}
  stays: [Namespace/NS-b]
  recreated: [Namespace/NS-b]
  want:
    - {object: Namespace/NS-b, cel: '!has(object.metadata.deletionTimestamp)'}
    - {object: ConfigMap/prices, cel: '!has(object.metadata.deletionTimestamp)'}

- name: hpa-metric-removed
  about: A release removes only the last metric of an autoscaler; the removal must be noticed and applied.
  source: fluxcd/pkg ssa TestDiffHPA
  from:
    - &hpa-metric-removed-1 {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
    - {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: till, namespace: NS}, spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: till}, minReplicas: 2, maxReplicas: 9, metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 70}}}, {type: Resource, resource: {name: memory, target: {type: Utilization, averageUtilization: 70}}}]}}
  to:
    - *hpa-metric-removed-1
    - {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: till, namespace: NS}, spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: till}, minReplicas: 2, maxReplicas: 9, metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 70}}}]}}
  want:
    - {object: HorizontalPodAutoscaler/till, cel: '!has(object.spec.metrics) || size(object.spec.metrics) == 1'}
  back:
    - {object: HorizontalPodAutoscaler/till, cel: size(object.spec.metrics) == 2}

- name: cr-without-crd
  about: A release uses a kind that the site does not serve. The hub refuses the push, with a remedy.
  source: fluxcd/kustomize-controller#1194 (variant)
  from:
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS}, spec: {unit: kg}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
  state: refused
  says: add the CustomResourceDefinition

- name: stringdata-key-removed
  about: A release replaces one key of stringData; the old key must leave data, and the reader must be rolled.
  source: fluxcd/pkg ssa TestDiff (replaced key in stringData)
  from:
    - {apiVersion: v1, kind: Secret, metadata: {name: till, namespace: NS}, stringData: {lane: '1', old: '1'}}
    - &stringdata-key-removed-1 {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1', envFrom: [{secretRef: {name: till}}]}]}}}}
  to:
    - {apiVersion: v1, kind: Secret, metadata: {name: till, namespace: NS}, stringData: {lane: '1', new: '1'}}
    - *stringdata-key-removed-1
  want:
    - {object: Secret/till, cel: "!('old' in object.data) && 'new' in object.data"}
    - {object: Deployment/till, cel: "'fleet.atoll.dev/config' in object.spec.template.metadata.annotations"}
  back:
    - {object: Secret/till, cel: "'old' in object.data && !('new' in object.data)"}

- name: workload-deleted
  about: Someone deletes a Deployment and its Service; both must come back without a new run of the hooks.
  source: fluxcd/helm-controller#822
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80}]}}
    - {apiVersion: batch/v1, kind: Job, metadata: {name: migrate, namespace: NS, annotations: {helm.sh/hook: post-install}}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}], restartPolicy: Never}}}}
  between:
    - {delete: Deployment/till}
    - {delete: Service/till}
  recreated: [Deployment/till, Service/till]
  want:
    - {object: Deployment/till, cel: '!has(object.metadata.deletionTimestamp)'}
    - {object: Service/till, cel: '!has(object.metadata.deletionTimestamp)'}
  runs: {migrate: 1}

- name: crd-stored-version-dropped
  about: A release replaces the only version of a CRD; the stored version must be kept so that the resource stays readable, in both directions.
  source: fluxcd/flux2#2743
  from:
    - {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string}}}}}}}]}}
    - {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS}, spec: {unit: kg}}
  to:
    - {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v2, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string}}}}}}}]}}
    - {apiVersion: NS.example/v2, kind: Scale, metadata: {name: deli, namespace: NS}, spec: {unit: g}}
  want:
    - {object: CustomResourceDefinition/scales.NS.example, cel: "object.spec.versions.exists(v, v.name == 'v1') && object.spec.versions.exists(v, v.name == 'v2' && v.storage)"}
    - {object: Scale/deli, cel: "object.spec.unit == 'g'"}
  back:
    - {object: Scale/deli, cel: "object.spec.unit == 'kg'"}

- name: install-hook-secret
  about: A Secret and a seed Job are pre-install hooks only; an upgrade must not rewrite or prune the Secret, nor seed again.
  source: helm/helm#3442
  from:
    - {apiVersion: v1, kind: Secret, metadata: {name: till, namespace: NS, annotations: {helm.sh/hook: pre-install}}, stringData: {lane: '1'}}
    - {apiVersion: batch/v1, kind: Job, metadata: {name: seed, namespace: NS, annotations: {helm.sh/hook: pre-install}}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}], restartPolicy: Never}}}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - {apiVersion: v1, kind: Secret, metadata: {name: till, namespace: NS, annotations: {helm.sh/hook: pre-install}}, stringData: {lane: '2'}}
    - {apiVersion: batch/v1, kind: Job, metadata: {name: seed, namespace: NS, annotations: {helm.sh/hook: pre-install}}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:2'}], restartPolicy: Never}}}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
  want:
    - {object: Secret/till, cel: "object.data.lane == 'MQ==' && !has(object.metadata.deletionTimestamp)"}
  always:
    - {object: Secret/till, cel: "object.data.lane == 'MQ==' && !has(object.metadata.deletionTimestamp)"}
  back:
    - {object: Secret/till, cel: "object.data.lane == 'MQ==' && !has(object.metadata.deletionTimestamp)"}
  runs: {seed: 1}

- name: hook-crd-and-cr
  about: One hook creates a CRD and the next hook a resource of that kind; the second hook must wait until the CRD is established.
  source: helm/helm#2995
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
    - {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS, annotations: {helm.sh/hook: pre-upgrade, helm.sh/hook-weight: '2'}}, spec: {unit: kg}}
    - {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example, annotations: {helm.sh/hook: pre-upgrade, helm.sh/hook-weight: '1'}}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string}}}}}}}]}}
  stays: [CustomResourceDefinition/scales.NS.example]
  want:
    - {object: Scale/deli, cel: "object.spec.unit == 'kg'"}

- name: claim-grown-by-hand
  about: An operator grows a full claim by hand; the smaller size in the manifest must not block later releases.
  source: fluxcd/flux2#3896
  from:
    - &claim-grown-by-hand-1 {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: NS-disk}, provisioner: shop.example/disk, allowVolumeExpansion: true}
    - &claim-grown-by-hand-2 {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: ledger, namespace: NS}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, storageClassName: NS-disk}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  between:
    - {patch: PersistentVolumeClaim/ledger, with: {spec: {resources: {requests: {storage: 3Gi}}}, metadata: {}}, as: kubectl-patch}
    - {patch: PersistentVolumeClaim/ledger, with: {status: {capacity: {storage: 3Gi}}}, as: shop-controller, subresource: status}
  to:
    - *claim-grown-by-hand-1
    - *claim-grown-by-hand-2
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
  want:
    - {object: PersistentVolumeClaim/ledger, cel: "object.spec.resources.requests.storage == '3Gi'"}
    - {object: Deployment/till, cel: "object.spec.template.spec.containers[0].image.endsWith(':2')"}

- name: nodeport-moves
  about: Two Services of the app swap their fixed node ports. Neither can go first, so both must keep their ports.
  source: kyma-project/kyma#6621 (variant)
  from:
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80, nodePort: 31741}], type: NodePort}}
    - {apiVersion: v1, kind: Service, metadata: {name: prices, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80, nodePort: 31742}], type: NodePort}}
  to:
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80, nodePort: 31742}], type: NodePort}}
    - {apiVersion: v1, kind: Service, metadata: {name: prices, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80, nodePort: 31741}], type: NodePort}}
  want:
    - {object: Service/till, cel: 'object.spec.ports[0].nodePort == 31741'}
  state: rolledBack
  says: already allocated

- name: job-still-running
  about: A Job has started and failed once, within its backoff limit; the release must be neither healthy nor failed.
  source: fluxcd/kustomize-controller#686
  from:
    - &job-still-running-1 {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  to:
    - *job-still-running-1
    - {apiVersion: batch/v1, kind: Job, metadata: {name: migrate, namespace: NS, annotations: {test/status: manual}}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}], restartPolicy: Never}}}}
  after:
    - {patch: Job/migrate, with: {status: {startTime: '2027-01-01T00:00:00Z', active: 1, failed: 1}}, as: shop-controller, subresource: status}
  state: progressing
  says: migrate

- name: hook-weights
  about: Hooks with the weights -1, 9 and 10 run in numeric order; while the second runs, the third and the objects must wait.
  source: helm/helm#6832
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
    - {apiVersion: batch/v1, kind: Job, metadata: {name: a-load, namespace: NS, annotations: {helm.sh/hook: pre-upgrade, helm.sh/hook-weight: '10'}}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}], restartPolicy: Never}}}}
    - {apiVersion: batch/v1, kind: Job, metadata: {name: b-schema, namespace: NS, annotations: {helm.sh/hook: pre-upgrade, helm.sh/hook-weight: '9', test/status: manual}}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}], restartPolicy: Never}}}}
    - {apiVersion: batch/v1, kind: Job, metadata: {name: c-backup, namespace: NS, annotations: {helm.sh/hook: pre-upgrade, helm.sh/hook-weight: '-1'}}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}], restartPolicy: Never}}}}
  state: progressing
  says: b-schema
  always:
    - {object: Deployment/till, cel: "object.spec.template.spec.containers[0].image.endsWith(':1')"}
  runs: {a-load: 0, b-schema: 1, c-backup: 1}

- name: adopt-bound-claim
  about: A release adopts a claim that an operator restored with kubectl onto a named volume; taking over the kubectl fields must not clear the immutable ones.
  source: fluxcd/flux2#2386
  before:
    - {create: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: ledger, namespace: NS}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, volumeName: NS-restored, storageClassName: NS-disk}}, as: kubectl-client-side-apply}
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
    - {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: ledger, namespace: NS}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
  stays: [PersistentVolumeClaim/ledger]
  always:
    - {object: PersistentVolumeClaim/ledger, cel: "object.spec.volumeName == 'NS-restored' && !has(object.metadata.deletionTimestamp)"}

- name: empty-release
  about: A template mistake renders almost nothing; the deletion limit must keep the running app.
  source: fluxcd/kustomize-controller TestKustomizationReconciler_PruneEmpty
  guards: {maxDeletePercent: 40}
  from:
    - &empty-release-1 {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80}]}}
    - {apiVersion: v1, kind: ServiceAccount, metadata: {name: till, namespace: NS}}
  to:
    - *empty-release-1
  stays: [Deployment/till, Service/till, ServiceAccount/till]
  want:
    - {object: Deployment/till, cel: '!has(object.metadata.deletionTimestamp)'}
    - {object: Service/till, cel: '!has(object.metadata.deletionTimestamp)'}
  state: held

- name: storageclass-forced
  about: A forced StorageClass changes its parameters; the class is recreated and its bound claim must stay.
  source: fluxcd/pkg ssa TestApply_Force
  from:
    - {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: NS-disk}, provisioner: shop.example/disk, parameters: {copies: '1'}}
    - &storageclass-forced-1 {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: ledger, namespace: NS}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, storageClassName: NS-disk}}
  to:
    - {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: NS-disk, annotations: {fleet.atoll.dev/force: enabled}}, provisioner: shop.example/disk, parameters: {copies: '2'}}
    - *storageclass-forced-1
  recreated: [StorageClass/NS-disk]
  want:
    - {object: StorageClass/NS-disk, cel: "object.parameters.copies == '2'"}
  always:
    - {object: PersistentVolumeClaim/ledger, cel: '!has(object.metadata.deletionTimestamp)'}
  back:
    - {object: StorageClass/NS-disk, cel: "object.parameters.copies == '1'"}

- name: handed-to-other-app
  about: A ConfigMap is marked as ignored and relabelled for another app; the first app must not prune the ConfigMap when its release drops it.
  source: fluxcd/kustomize-controller TestKustomizationReconciler_PruneSkipNotOwned
  from:
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  between:
    - {patch: ConfigMap/prices, with: {metadata: {labels: {fleet.atoll.dev/app: NS-other}, annotations: {fleet.atoll.dev/drift: ignore}}}, as: other-app}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
  stays: [ConfigMap/prices]
  want:
    - {object: ConfigMap/prices, cel: '!has(object.metadata.deletionTimestamp)'}

- name: paused-deployment
  about: Someone pauses a rollout with kubectl; the pause must be repaired, or the next release would never reach the pods.
  source: argoproj/gitops-engine TestDeploymentHealth
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  between:
    - {patch: Deployment/till, with: {spec: {paused: true}}, as: kubectl-rollout}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
  want:
    - {object: Deployment/till, cel: "(!has(object.spec.paused) || !object.spec.paused) && object.spec.template.spec.containers[0].image.endsWith(':2')"}

- name: volume-claimref
  about: The binder adds a UID to the claimRef of a static volume; no apply may remove the UID, which would mark the claim as lost.
  source: fluxcd/flux2#2250
  from:
    - {apiVersion: v1, kind: PersistentVolume, metadata: {name: NS-ledger, labels: {rev: '1'}}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], csi: {driver: disk.shop.example, volumeHandle: NS}, claimRef: {namespace: NS, name: ledger}}}
  between:
    - {patch: PersistentVolume/NS-ledger, with: {spec: {claimRef: {apiVersion: v1, kind: PersistentVolumeClaim, uid: 11111111-2222-4333-8444-555555555555}}}, as: kube-controller-manager}
  to:
    - {apiVersion: v1, kind: PersistentVolume, metadata: {name: NS-ledger, labels: {rev: '2'}}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], csi: {driver: disk.shop.example, volumeHandle: NS}, claimRef: {namespace: NS, name: ledger}}}
  want:
    - {object: PersistentVolume/NS-ledger, cel: "object.metadata.labels.rev == '2'"}
  always:
    - {object: PersistentVolume/NS-ledger, cel: has(object.spec.claimRef.uid)}

- name: ca-bundle-injected
  about: A controller replaces the placeholder caBundle of a webhook; a release that changes the webhook must never put the placeholder back.
  source: argoproj/gitops-engine TestThreeWayDiffExample4
  from:
    - {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingWebhookConfiguration, metadata: {name: NS-check}, webhooks: [{name: check.shop.example, admissionReviewVersions: [v1], sideEffects: None, timeoutSeconds: 1, failurePolicy: Ignore, namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: NS}}, rules: [{apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [podtemplates]}], clientConfig: {service: {name: absent, namespace: NS}, caBundle: Cg==}}]}
  between:
    - {apply: {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingWebhookConfiguration, metadata: {name: NS-check}, webhooks: [{name: check.shop.example, clientConfig: {caBundle: c2hvcA==}}]}, as: cainjector}
  to:
    - {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingWebhookConfiguration, metadata: {name: NS-check}, webhooks: [{name: check.shop.example, admissionReviewVersions: [v1], sideEffects: None, timeoutSeconds: 1, failurePolicy: Ignore, namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: NS}}, rules: [{apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [podtemplates]}], clientConfig: {service: {name: absent, namespace: NS}, caBundle: Cg==}, matchPolicy: Exact}]}
  want:
    - {object: ValidatingWebhookConfiguration/NS-check, cel: "object.webhooks[0].matchPolicy == 'Exact'"}
  always:
    - {object: ValidatingWebhookConfiguration/NS-check, cel: "object.webhooks[0].clientConfig.caBundle == 'c2hvcA=='"}

- name: terminating-object-wanted
  about: A wanted Service is terminating behind a finalizer; the app must not count as healthy although the apply succeeds.
  source: argoproj/gitops-engine TestPod (pod-deletion; variant)
  from:
    - &terminating-object-wanted-1 {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80}]}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  between:
    - {patch: Service/till, with: {metadata: {finalizers: [shop.example/hold]}}, as: shop-controller}
    - {delete: Service/till}
  to:
    - *terminating-object-wanted-1
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
  state: progressing
  says: till

- name: role-before-binding
  about: A release renames Role, binding and ServiceAccount while the new pods never become ready; the old pods must keep their account and permissions.
  source: 'fluxcd/kustomize-controller#748 and #1180 (variant)'
  from:
    - {apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: reader, namespace: NS}, rules: [{apiGroups: [''], resources: [configmaps], verbs: [get]}]}
    - {apiVersion: v1, kind: ServiceAccount, metadata: {name: till, namespace: NS}}
    - {apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: till, namespace: NS}, roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: reader}, subjects: [{kind: ServiceAccount, name: till, namespace: NS}]}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}], serviceAccountName: till}}}}
  to:
    - {apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: lane, namespace: NS}, roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: viewer}, subjects: [{kind: ServiceAccount, name: lane, namespace: NS}]}
    - {apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: viewer, namespace: NS}, rules: [{apiGroups: [''], resources: [configmaps], verbs: [get]}]}
    - {apiVersion: v1, kind: ServiceAccount, metadata: {name: lane, namespace: NS}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS, annotations: {test/status: manual}}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}], serviceAccountName: lane}}}}
  state: progressing
  stays: [Role/reader, RoleBinding/till, ServiceAccount/till]
  want:
    - {object: Role/reader, cel: '!has(object.metadata.deletionTimestamp)'}
    - {object: RoleBinding/till, cel: '!has(object.metadata.deletionTimestamp)'}
    - {object: ServiceAccount/till, cel: '!has(object.metadata.deletionTimestamp)'}
    - {object: RoleBinding/lane, cel: '!has(object.metadata.deletionTimestamp)'}
  between:
    - {create: {apiVersion: v1, kind: Pod, metadata: {name: old, namespace: NS}, spec: {serviceAccountName: till, containers: [{name: main, image: 'shop.example/till:1'}]}}}

- name: policy-param-first
  about: One release raises the parameter of an admission policy and scales a Deployment above the old limit; the parameter must take effect first.
  source: fluxcd/kustomize-controller#1194 (variant)
  from:
    - &policy-param-first-1 {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy, metadata: {name: NS-rule}, spec: {matchConstraints: {namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: NS}}, resourceRules: [{apiGroups: [apps], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [deployments]}]}, paramKind: {apiVersion: v1, kind: ConfigMap}, validations: [{expression: object.spec.replicas <= int(params.data.lanes)}]}}
    - &policy-param-first-2 {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, metadata: {name: NS-rule}, spec: {policyName: NS-rule, validationActions: [Deny], matchResources: {namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: NS}}}, paramRef: {name: limits, namespace: NS, parameterNotFoundAction: Deny}}}
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: limits, namespace: NS}, data: {lanes: '2'}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}, replicas: 2}}
  to:
    - *policy-param-first-1
    - *policy-param-first-2
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}, replicas: 4}}
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: limits, namespace: NS}, data: {lanes: '4'}}
  want:
    - {object: Deployment/till, cel: object.spec.replicas == 4}
  back:
    - {object: Deployment/till, cel: object.spec.replicas == 2}

- name: account-name-removed
  about: A release removes serviceAccountName and the account; the deprecated serviceAccount field must not bring the deleted account back into the pods.
  source: argoproj/argo-cd#7645
  from:
    - {apiVersion: v1, kind: ServiceAccount, metadata: {name: till, namespace: NS}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}], serviceAccountName: till}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  want:
    - {object: Deployment/till, cel: "!has(object.spec.template.spec.serviceAccountName) || object.spec.template.spec.serviceAccountName == 'default'"}
  back:
    - {object: Deployment/till, cel: "object.spec.template.spec.serviceAccountName == 'till'"}

- name: data-to-binarydata
  about: A key moves from data to binaryData, where the same key in both maps is invalid; the move must work in both directions.
  source: fluxcd/kustomize-controller#451
  from:
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {logo: shop}}
  to:
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, binaryData: {logo: /wAB}}
  want:
    - {object: ConfigMap/prices, cel: "!has(object.data) && object.binaryData.logo == '/wAB'"}
  back:
    - {object: ConfigMap/prices, cel: "!has(object.binaryData) && object.data.logo == 'shop'"}

- name: ondelete-statefulset
  about: A StatefulSet with OnDelete has a ready pod at an older revision; the release must count as healthy, since no rollout will come.
  source: argoproj/argo-cd#1881
  from:
    - &ondelete-statefulset-1 {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  to:
    - *ondelete-statefulset-1
    - {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: ledger, namespace: NS, annotations: {test/status: manual}}, spec: {selector: {matchLabels: {app: ledger}}, template: {metadata: {labels: {app: ledger}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}, serviceName: ledger, updateStrategy: {type: OnDelete}}}
  after:
    - {patch: StatefulSet/ledger, with: {status: {observedGeneration: 1, replicas: 1, readyReplicas: 1, availableReplicas: 1, currentReplicas: 1, updatedReplicas: 0, currentRevision: ledger-a, updateRevision: ledger-b}}, as: shop-controller, subresource: status}
  want:
    - {object: StatefulSet/ledger, cel: "object.spec.updateStrategy.type == 'OnDelete'"}
  guards: {allowDelete: [StatefulSet]}

- name: rollout-restart-stays
  about: After kubectl rollout restart, neither repair nor an unrelated release may remove the annotation and so restart the till again.
  source: fluxcd/flux2#2526
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  between:
    - {patch: Deployment/till, with: {spec: {template: {metadata: {annotations: {kubectl.kubernetes.io/restartedAt: '2027-01-01T09:00:00Z'}}}}}, as: kubectl-rollout}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS, labels: {rev: '2'}}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '2'}}
  always:
    - {object: Deployment/till, cel: "'kubectl.kubernetes.io/restartedAt' in object.spec.template.metadata.annotations"}

- name: strategy-to-recreate
  about: 'A Deployment switches to Recreate, with rollingUpdate: null as the usual workaround; the defaulted block must not fail the release.'
  source: kubernetes/kubernetes#24198, gimlet-io/onechart#35 (with Flux)
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}, strategy: {type: Recreate, rollingUpdate: null}}}
  want:
    - {object: Deployment/till, cel: "object.spec.strategy.type == 'Recreate' && !has(object.spec.strategy.rollingUpdate)"}
  back:
    - {object: Deployment/till, cel: "object.spec.strategy.type == 'RollingUpdate'"}

- name: secret-drift-repaired
  about: Someone edits a Secret and a ConfigMap; the repair must write the real values, not masked ones, and must roll no pods.
  source: fluxcd/helm-controller#925
  from:
    - {apiVersion: v1, kind: Secret, metadata: {name: till, namespace: NS}, stringData: {lane: '1'}}
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1', envFrom: [{secretRef: {name: till}}, {configMapRef: {name: prices}}]}]}}}}
  between:
    - {patch: Secret/till, with: {data: {lane: OQ==}}, as: kubectl-edit}
    - {patch: ConfigMap/prices, with: {data: {milk: '9'}}, as: kubectl-edit}
  want:
    - {object: Secret/till, cel: "object.data.lane == 'MQ=='"}
    - {object: ConfigMap/prices, cel: "object.data.milk == '1'"}
    - {object: Deployment/till, cel: object.metadata.generation == 1}

- name: force-invalid-object
  about: A forced Deployment changes its selector and is also invalid. The hub refuses the push, with a remedy.
  source: fluxcd/pkg ssa TestApply_Force (validation error)
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS, annotations: {fleet.atoll.dev/force: enabled}}, spec: {selector: {matchLabels: {app: lane}}, template: {metadata: {labels: {app: lane}}, spec: {containers: [{name: main, image: 'shop.example/till:2', ports: [{containerPort: 70000}]}]}}}}
  state: refused
  says: must be between
