- name: unknown-field
  about: A release misspells a security field. The hub refuses the push, with a remedy.
  source: werf/werf#6032
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2', securityContext: {readOnlyRootFileSystem: true}}]}}}}
  state: refused
  says: readOnlyRootFileSystem

- name: hook-in-new-namespace
  about: A pre-upgrade hook lives in a Namespace that the same release adds as an ordinary object. As in Helm, the hook comes first, fails and says why.
  source: argoproj/gitops-engine TestSyncTasksSort_NamespaceAndObjectInNamespace
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
    - {apiVersion: v1, kind: Namespace, metadata: {name: NS-b}}
    - {apiVersion: batch/v1, kind: Job, metadata: {name: migrate, namespace: NS-b, annotations: {helm.sh/hook: pre-upgrade}}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}], restartPolicy: Never}}}}
  state: rolledBack
  says: not found

- name: claim-template-forced
  about: A forced StatefulSet gets a larger claim template; the set is recreated and its existing claim must survive.
  source: argoproj/argo-cd#6666
  guards: {allowDelete: [StatefulSet]}
  from:
    - {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: ledger, namespace: NS}, spec: {selector: {matchLabels: {app: ledger}}, template: {metadata: {labels: {app: ledger}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}, serviceName: ledger, volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]}}
  between:
    - {create: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data-ledger-0, namespace: NS, labels: {app: ledger}}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}, as: kube-controller-manager}
  to:
    - {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: ledger, namespace: NS, annotations: {fleet.atoll.dev/force: enabled}}, spec: {selector: {matchLabels: {app: ledger}}, template: {metadata: {labels: {app: ledger}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}, serviceName: ledger, volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}}}]}}
  recreated: [StatefulSet/ledger]
  want:
    - {object: StatefulSet/ledger, cel: "object.spec.volumeClaimTemplates[0].spec.resources.requests.storage == '2Gi'"}
    - {object: PersistentVolumeClaim/data-ledger-0, cel: '!has(object.metadata.deletionTimestamp)'}
  back:
    - {object: PersistentVolumeClaim/data-ledger-0, cel: '!has(object.metadata.deletionTimestamp)'}

- name: quota-raised
  about: One release raises a full quota and adds the Service that needs the room; the quota must take effect first.
  source: helm/helm#2203
  from:
    - {apiVersion: v1, kind: ResourceQuota, metadata: {name: shop, namespace: NS}, spec: {hard: {services: '1'}}}
    - &quota-raised-1 {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80}]}}
  to:
    - *quota-raised-1
    - {apiVersion: v1, kind: Service, metadata: {name: prices, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80}]}}
    - {apiVersion: v1, kind: ResourceQuota, metadata: {name: shop, namespace: NS}, spec: {hard: {services: '2'}}}

- name: namespace-renamed-keep
  about: A wrong value renames a Namespace with the keep mark; the old Namespace and the data in it must stay although deletion is allowed.
  source: helm/helm#3673
  guards: {allowDelete: [Namespace]}
  from:
    - {apiVersion: v1, kind: Namespace, metadata: {name: NS-b, annotations: {helm.sh/resource-policy: keep}}}
    - &namespace-renamed-keep-1 {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  between:
    - {create: {apiVersion: v1, kind: ConfigMap, metadata: {name: receipts, namespace: NS-b}, data: {milk: '1'}}, as: till}
  to:
    - {apiVersion: v1, kind: Namespace, metadata: {name: NS-c, annotations: {helm.sh/resource-policy: keep}}}
    - *namespace-renamed-keep-1
  stays: [Namespace/NS-b, Namespace/NS-c]
  want:
    - {object: Namespace/NS-b, cel: '!has(object.metadata.deletionTimestamp)'}
    - {object: ConfigMap/receipts, cel: '!has(object.metadata.deletionTimestamp)'}

- name: pod-needs-account
  about: A bare Pod arrives with its ServiceAccount; a dry run of the Pod before the account exists must not fail the release.
  source: fluxcd/kustomize-controller#426
  from:
    - &pod-needs-account-1 {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  to:
    - {apiVersion: v1, kind: Pod, metadata: {name: scale, namespace: NS}, spec: {containers: [{name: main, image: 'shop.example/till:1'}], serviceAccountName: till}}
    - {apiVersion: v1, kind: ServiceAccount, metadata: {name: till, namespace: NS}}
    - *pod-needs-account-1

- name: balancer-no-address
  about: A Service becomes a LoadBalancer and gets no address; the release must not count as healthy.
  source: argoproj/gitops-engine TestServiceHealth
  from:
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80}]}}
  to:
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS, annotations: {test/status: manual}}, spec: {selector: {app: till}, ports: [{name: web, port: 80}], type: LoadBalancer}}
  state: progressing
  says: till

- name: null-metadata
  about: A chart renders labels, annotations, env and resources as null; the old values must go and the app must settle.
  source: kubeshop/helm-charts#918
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS, annotations: {shop.example/note: old}, labels: {tier: front}}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1', env: [{name: LOG, value: info}], resources: {limits: {cpu: 1}}}]}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS, labels: null, annotations: null}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1', env: null, resources: null}], volumes: null}}}}
  want:
    - {object: Deployment/till, cel: "!has(object.spec.template.spec.containers[0].env) && !has(object.spec.template.spec.containers[0].resources.limits) && !('tier' in object.metadata.labels) && 'fleet.atoll.dev/app' in object.metadata.labels"}
  back:
    - {object: Deployment/till, cel: 'has(object.spec.template.spec.containers[0].env)'}

- name: failed-hook-cleanup
  about: The second of two hooks fails; both hooks must be deleted by their policy, and the Deployment must never be updated.
  source: helm/helm#10279
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
    - {apiVersion: batch/v1, kind: Job, metadata: {name: backup, namespace: NS, annotations: {helm.sh/hook: pre-upgrade, helm.sh/hook-weight: '1', helm.sh/hook-delete-policy: 'hook-succeeded,hook-failed'}}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}], restartPolicy: Never}}}}
    - {apiVersion: batch/v1, kind: Job, metadata: {name: migrate, namespace: NS, annotations: {helm.sh/hook: pre-upgrade, helm.sh/hook-weight: '2', helm.sh/hook-delete-policy: 'hook-succeeded,hook-failed', test/status: failed}}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}], restartPolicy: Never}}}}
  state: rolledBack
  says: migrate
  want:
    - {object: Job/backup, gone: true}
    - {object: Job/migrate, gone: true}
  always:
    - {object: Deployment/till, cel: "object.spec.template.spec.containers[0].image.endsWith(':1')"}
  runs: {backup: 1, migrate: 1}

- name: copied-labels
  about: A controller copies the app label to a Secret of its own; the site never applied that Secret and must not prune it.
  source: argoproj/argo-cd#1250
  from:
    - &copied-labels-1 {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: offers, namespace: NS}, data: {milk: '1'}}
  between:
    - {create: {apiVersion: v1, kind: Secret, metadata: {name: derived, namespace: NS, labels: {fleet.atoll.dev/app: NS}}, stringData: {lane: '1'}}, as: scale-operator}
  to:
    - *copied-labels-1
  want:
    - {object: Secret/derived, cel: '!has(object.metadata.deletionTimestamp)'}
  back:
    - {object: Secret/derived, cel: '!has(object.metadata.deletionTimestamp)'}

- name: stringdata-over-data
  about: A Secret gains stringData that overrides one key of data; stringData must win, the other key must stay, and the agent must settle.
  source: argoproj/gitops-engine TestSecretStringData (variant)
  from:
    - {apiVersion: v1, kind: Secret, metadata: {name: till, namespace: NS}, data: {lane: MQ==, floor: MQ==}}
  to:
    - {apiVersion: v1, kind: Secret, metadata: {name: till, namespace: NS}, data: {lane: MQ==, floor: MQ==}, stringData: {lane: '2'}}
  want:
    - {object: Secret/till, cel: "object.data.lane == 'Mg==' && object.data.floor == 'MQ=='"}
  back:
    - {object: Secret/till, cel: "object.data.lane == 'MQ=='"}

- name: claim-grows-rollback
  about: A release grows a claim; a rollback must restore the Deployment and keep the larger size.
  source: helm/helm#11359
  from:
    - &claim-grows-rollback-1 {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: NS-disk}, provisioner: shop.example/disk, allowVolumeExpansion: true}
    - {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: ledger, namespace: NS}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, storageClassName: NS-disk}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - *claim-grows-rollback-1
    - {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: ledger, namespace: NS}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}, storageClassName: NS-disk}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
  want:
    - {object: PersistentVolumeClaim/ledger, cel: "object.spec.resources.requests.storage == '2Gi'"}
  back:
    - {object: PersistentVolumeClaim/ledger, cel: "object.spec.resources.requests.storage == '2Gi'"}
    - {object: Deployment/till, cel: "object.spec.template.spec.containers[0].image.endsWith(':1')"}

- name: role-rules-emptied
  about: A release revokes all rules of a Role with an empty list, and of a ClusterRole by omission; the permissions must really go.
  source: fluxcd/kustomize-controller#1041 (cited in fluxcd/pkg ssa normalize)
  from:
    - {apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: reader, namespace: NS}, rules: [{apiGroups: [''], resources: [configmaps], verbs: [get]}]}
    - {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: NS-reader}, rules: [{apiGroups: [''], resources: [configmaps], verbs: [get]}]}
  to:
    - {apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: reader, namespace: NS}, rules: []}
    - {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: NS-reader}}
  want:
    - {object: Role/reader, cel: '!has(object.rules) || object.rules == null || size(object.rules) == 0'}
    - {object: ClusterRole/NS-reader, cel: '!has(object.rules) || object.rules == null || size(object.rules) == 0'}
  back:
    - {object: Role/reader, cel: size(object.rules) == 1}

- name: cr-not-ready
  about: A new custom resource reports Ready=False only after a moment without status; the release must not stay healthy on the first impression.
  source: fluxcd/flux2#4346
  from:
    - &cr-not-ready-1 {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string}}}, status: {type: object, x-kubernetes-preserve-unknown-fields: true}}}}, subresources: {status: {}}}]}}
  to:
    - *cr-not-ready-1
    - {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS}, spec: {unit: kg}}
  after:
    - {patch: Scale/deli, with: {status: {conditions: [{type: Ready, status: 'False', reason: Calibration, message: calibration, lastTransitionTime: '2027-01-01T00:00:00Z'}]}}, as: shop-controller, subresource: status}
  state: progressing
  says: deli

- name: adopt-namespace
  about: A release declares a Namespace that someone created earlier; the Namespace is adopted, and a rollback must not delete its contents.
  source: rancher/fleet#1839
  before:
    - {create: {apiVersion: v1, kind: Namespace, metadata: {name: NS-b}}, as: kubectl-create}
    - {create: {apiVersion: v1, kind: ConfigMap, metadata: {name: receipts, namespace: NS-b}, data: {milk: '1'}}, as: kubectl-create}
  from:
    - &adopt-namespace-1 {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  to:
    - *adopt-namespace-1
    - {apiVersion: v1, kind: Namespace, metadata: {name: NS-b, labels: {tier: front}}}
  stays: [Namespace/NS-b]
  want:
    - {object: Namespace/NS-b, cel: "object.metadata.labels.tier == 'front'"}
  back:
    - {object: ConfigMap/receipts, cel: '!has(object.metadata.deletionTimestamp)'}

- name: cr-stale-generation
  about: A changed custom resource still shows Ready=True for its previous generation; the release must not count as healthy.
  source: fluxcd/kustomize-controller#1737
  from:
    - &cr-stale-generation-1 {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string}}}, status: {type: object, x-kubernetes-preserve-unknown-fields: true}}}}, subresources: {status: {}}}]}}
    - {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS}, spec: {unit: kg}}
  between:
    - {patch: Scale/deli, with: {status: {observedGeneration: 1, conditions: [{type: Ready, status: 'True', reason: Calibration, message: calibration, lastTransitionTime: '2027-01-01T00:00:00Z'}]}}, as: shop-controller, subresource: status}
  to:
    - *cr-stale-generation-1
    - {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS}, spec: {unit: g}}
  state: progressing
  says: deli

- name: post-hook-unblocks
  about: A new Deployment cannot become ready before the post-upgrade hook has run; the hook must start after a third of the deadline.
  source: helm/helm#5118
  from:
    - &post-hook-unblocks-1 {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  to:
    - *post-hook-unblocks-1
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS, annotations: {test/status: manual}}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
    - {apiVersion: batch/v1, kind: Job, metadata: {name: migrate, namespace: NS, annotations: {helm.sh/hook: post-upgrade}}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}], restartPolicy: Never}}}}
  state: progressing
  runs: {migrate: 1}
  deadline: 30s

- name: crd-field-with-cr
  about: One release adds a field to a CRD and uses the field in a resource; the value must not be rejected or pruned, and the rollback must work.
  source: fluxcd/kustomize-controller#1194
  from:
    - {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string}}}}}}}]}}
    - {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS}, spec: {unit: kg}}
  to:
    - {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS}, spec: {unit: kg, tare: 5}}
    - {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string}, tare: {type: integer}}}}}}}]}}
  want:
    - {object: Scale/deli, cel: object.spec.tare == 5}
  back:
    - {object: Scale/deli, cel: '!has(object.spec.tare)'}

- name: crd-and-cr-leave
  about: A CRD leaves together with its resource, with permission; both must go without an error, and a rollback must bring both back.
  source: fluxcd/kustomize-controller#90
  guards: {allowDelete: [CustomResourceDefinition]}
  from:
    - {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string}}}}}}}]}}
    - {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS}, spec: {unit: kg}}
    - &crd-and-cr-leave-1 {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  to:
    - *crd-and-cr-leave-1
  want:
    - {object: CustomResourceDefinition/scales.NS.example, gone: true}
  back:
    - {object: Scale/deli, cel: "object.spec.unit == 'kg'"}

- name: hpa-with-fixed-replicas
  about: The manifest keeps replicas although an autoscaler has scaled up; a new image must never reset the count.
  source: fluxcd/flux2#1842
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}, replicas: 2}}
    - &hpa-with-fixed-replicas-1 {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: till, namespace: NS}, spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: till}, minReplicas: 2, maxReplicas: 9}}
  between:
    - {patch: Deployment/till, with: {spec: {replicas: 7}}, as: kube-controller-manager, subresource: scale}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}, replicas: 2}}
    - *hpa-with-fixed-replicas-1
  want:
    - {object: Deployment/till, cel: "object.spec.template.spec.containers[0].image.endsWith(':2')"}
  always:
    - {object: Deployment/till, cel: object.spec.replicas == 7}

- name: crd-new-version-default
  about: A resource moves to a new API version whose schema defaults a field that the old version lacks; later applies must not fail on that field.
  source: fluxcd/flux2#5715
  from:
    - {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string}}}}}}}]}}
    - {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS}, spec: {unit: kg}}
  to:
    - {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: false, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string}}}}}}}, {name: v2, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string}, mode: {type: string, default: retail}}}}}}}]}}
    - {apiVersion: NS.example/v2, kind: Scale, metadata: {name: deli, namespace: NS}, spec: {unit: g}}
  want:
    - {object: Scale/deli, cel: "object.spec.unit == 'g'"}
  back:
    - {object: Scale/deli, cel: "object.spec.unit == 'kg'"}

- name: empty-cluster-ip
  about: A chart renders clusterIP as an empty string, and the next release omits the field and changes a port; the Service must keep its address.
  source: helm/helm#6378
  from:
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80}], clusterIP: ''}}
  to:
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 81}]}}
  want:
    - {object: Service/till, cel: 'object.spec.ports.map(p, p.port) == [81]'}
  always:
    - {object: Service/till, cel: "object.spec.clusterIP != ''"}
  back:
    - {object: Service/till, cel: 'object.spec.ports.map(p, p.port) == [80]'}

- name: mutating-policy
  about: Admission rewrites the image that the manifest sets; the site must not treat the rewrite as endless drift.
  source: fluxcd/helm-controller#643, devantler-tech/platform#1846
  before:
    - {create: {apiVersion: admissionregistration.k8s.io/v1, kind: MutatingAdmissionPolicy, metadata: {name: NS-mirror}, spec: {reinvocationPolicy: Never, matchConstraints: {namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: NS}}, resourceRules: [{apiGroups: [apps], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [deployments]}]}, mutations: [{patchType: JSONPatch, jsonPatch: {expression: "[JSONPatch{op: 'replace', path: '/spec/template/spec/containers/0/image', value: object.spec.template.spec.containers[0].image.replace('shop.example/', 'mirror.example/')}]"}}]}}, as: kubectl-create}
    - {create: {apiVersion: admissionregistration.k8s.io/v1, kind: MutatingAdmissionPolicyBinding, metadata: {name: NS-mirror}, spec: {policyName: NS-mirror, matchResources: {namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: NS}}}}}, as: kubectl-create}
    - {awaitMutated: {object: Deployment/till, cel: "object.spec.template.spec.containers[0].image == 'mirror.example/till:1'"}}
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
  want:
    - {object: Deployment/till, cel: "object.spec.template.spec.containers[0].image == 'mirror.example/till:2'"}

- name: keep-mark-withdrawn
  about: A release removes the keep mark from a Service; the mark must leave the live object, or the Service could never be pruned.
  source: helm/helm#8736
  from:
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS, annotations: {helm.sh/resource-policy: keep}}, spec: {selector: {app: till}, ports: [{name: web, port: 80}]}}
  to:
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80}]}}
  want:
    - {object: Service/till, cel: "!has(object.metadata.annotations) || !('helm.sh/resource-policy' in object.metadata.annotations)"}
  back:
    - {object: Service/till, cel: "object.metadata.annotations['helm.sh/resource-policy'] == 'keep'"}

- name: empty-object-in-cr
  about: A nested object of a custom resource becomes empty; the apply must not turn the empty object into an invalid null.
  source: fluxcd/flux2#2435
  from:
    - &empty-object-in-cr-1 {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {display: {type: object, properties: {lines: {type: integer}}}}}}}}}]}}
    - {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS}, spec: {display: {lines: 2}}}
  to:
    - *empty-object-in-cr-1
    - {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS}, spec: {display: {}}}
  want:
    - {object: Scale/deli, cel: has(object.spec.display) && size(object.spec.display) == 0}
  back:
    - {object: Scale/deli, cel: object.spec.display.lines == 2}

- name: selector-forced
  about: A forced Deployment changes its selector together with its Service; both must agree afterwards, also after a rollback.
  source: helm/charts#7803 (selector variant)
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80}]}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS, annotations: {fleet.atoll.dev/force: enabled}}, spec: {selector: {matchLabels: {app: lane}}, template: {metadata: {labels: {app: lane}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: lane}, ports: [{name: web, port: 80}]}}
  recreated: [Deployment/till]
  want:
    - {object: Deployment/till, cel: "object.spec.selector.matchLabels.app == 'lane'"}
  back:
    - {object: Deployment/till, cel: "object.spec.selector.matchLabels.app == 'till'"}
    - {object: Service/till, cel: "object.spec.selector.app == 'till'"}

- name: limitrange-raised
  about: One release raises the largest allowed claim size and adds a claim above the old limit; the LimitRange must take effect first.
  source: helm/helm#2203
  guards: {allowDelete: [PersistentVolumeClaim]}
  from:
    - {apiVersion: v1, kind: LimitRange, metadata: {name: shop, namespace: NS}, spec: {limits: [{type: PersistentVolumeClaim, max: {storage: 1Gi}}]}}
  to:
    - {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: ledger, namespace: NS}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 3Gi}}}}
    - {apiVersion: v1, kind: LimitRange, metadata: {name: shop, namespace: NS}, spec: {limits: [{type: PersistentVolumeClaim, max: {storage: 5Gi}}]}}
