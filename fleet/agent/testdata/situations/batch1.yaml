- name: udp-joins-tcp
  about: A UDP port joins a TCP port with the same number and no protocol; both must exist, and a rollback removes only the UDP port.
  source: fluxcd/pkg ssa TestApply_SetNativeKindsDefaults
  from:
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: till}, ports: [{name: tcp, port: 4001}]}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1', ports: [{containerPort: 4001}]}]}}}}
  to:
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: till}, ports: [{name: tcp, port: 4001}, {name: udp, port: 4001, protocol: UDP}]}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1', ports: [{containerPort: 4001}, {containerPort: 4001, protocol: UDP}]}]}}}}
  want:
    - {object: Service/till, cel: size(object.spec.ports) == 2}
    - {object: Deployment/till, cel: 'size(object.spec.template.spec.containers[0].ports) == 2'}
  back:
    - {object: Service/till, cel: "object.spec.ports.map(p, p.protocol) == ['TCP']"}
    - {object: Deployment/till, cel: "object.spec.template.spec.containers[0].ports.map(p, p.protocol) == ['TCP']"}

- name: object-becomes-hook
  about: A ConfigMap that the till reads becomes a pre-upgrade hook; pruning must not delete the ConfigMap that the hook has just written.
  source: helm/helm#11608
  from:
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
    - &object-becomes-hook-1 {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1', envFrom: [{configMapRef: {name: prices}}]}]}}}}
  to:
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS, annotations: {helm.sh/hook: 'pre-install,pre-upgrade', helm.sh/hook-weight: '-2'}}, data: {milk: '2'}}
    - {apiVersion: batch/v1, kind: Job, metadata: {name: migrate, namespace: NS, annotations: {helm.sh/hook: pre-upgrade, helm.sh/hook-weight: '2'}}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}], restartPolicy: Never}}}}
    - *object-becomes-hook-1
  recreated: [ConfigMap/prices]
  want:
    - {object: ConfigMap/prices, cel: "object.data.milk == '2'"}
  back:
    - {object: ConfigMap/prices, cel: "object.data.milk == '1'"}
  runs: {migrate: 1}

- name: crd-version-removed-managers
  about: A served CRD version is removed while managedFields of a resource still name that version; the resource must remain updatable.
  source: fluxcd/flux2#5558
  from:
    - {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1beta1, served: true, storage: false, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string}}}}}}}, {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string}}}}}}}]}}
    - {apiVersion: NS.example/v1beta1, kind: Scale, metadata: {name: deli, namespace: NS}, spec: {unit: kg}}
  between:
    - {apply: {apiVersion: NS.example/v1beta1, kind: Scale, metadata: {name: deli, namespace: NS, annotations: {shop.example/seen: '1'}}}, as: scale-operator}
  to:
    - {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string}}}}}}}]}}
    - {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS}, spec: {unit: g}}
  want:
    - {object: Scale/deli, cel: "object.spec.unit == 'g'"}
  back:
    - {object: Scale/deli, cel: "object.spec.unit == 'kg'"}

- name: hook-becomes-object
  about: A ServiceAccount that was an install hook becomes an ordinary object; the account must keep its UID, to which tokens are bound.
  source: helm/helm#12799 (reverse direction)
  from:
    - {apiVersion: v1, kind: ServiceAccount, metadata: {name: till, namespace: NS, annotations: {helm.sh/hook: pre-install}}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}], serviceAccountName: till}}}}
  to:
    - {apiVersion: v1, kind: ServiceAccount, metadata: {name: till, namespace: NS}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}], serviceAccountName: till}}}}
  want:
    - {object: ServiceAccount/till, cel: "!has(object.metadata.annotations) || !('helm.sh/hook' in object.metadata.annotations)"}
  always:
    - {object: ServiceAccount/till, cel: '!has(object.metadata.deletionTimestamp)'}
  back:
    - {object: ServiceAccount/till, cel: '!has(object.metadata.deletionTimestamp)'}

- name: pod-security-relaxed
  about: One release relaxes the Pod Security level of a namespace and adds a Pod that only the new level admits.
  source: fluxcd/kustomize-controller#1194 (variant)
  from:
    - {apiVersion: v1, kind: Namespace, metadata: {name: NS-b, labels: {pod-security.kubernetes.io/enforce: restricted}}}
    - &pod-security-relaxed-1 {apiVersion: v1, kind: ServiceAccount, metadata: {name: till, namespace: NS-b}}
  to:
    - {apiVersion: v1, kind: Pod, metadata: {name: scale, namespace: NS-b}, spec: {containers: [{name: main, image: 'shop.example/till:1'}], serviceAccountName: till}}
    - {apiVersion: v1, kind: Namespace, metadata: {name: NS-b, labels: {pod-security.kubernetes.io/enforce: baseline}}}
    - *pod-security-relaxed-1
  want:
    - {object: Pod/scale, cel: '!has(object.metadata.deletionTimestamp)'}

- name: claim-waits-for-consumer
  about: A new claim of a WaitForFirstConsumer class is used only by a suspended CronJob; the pending claim must not hold up the release.
  source: argoproj/argo-cd#29201
  from:
    - &claim-waits-for-consumer-1 {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: NS-disk}, provisioner: shop.example/disk, volumeBindingMode: WaitForFirstConsumer}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - *claim-waits-for-consumer-1
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
    - {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: ledger, namespace: NS, annotations: {test/status: manual}}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, storageClassName: NS-disk}}
    - {apiVersion: batch/v1, kind: CronJob, metadata: {name: closing, namespace: NS}, spec: {schedule: 0 3 * * *, suspend: true, jobTemplate: {spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}], volumes: [{name: data, persistentVolumeClaim: {claimName: ledger}}], restartPolicy: Never}}}}}}
  stays: [PersistentVolumeClaim/ledger]
  want:
    - {object: PersistentVolumeClaim/ledger, cel: "object.status.phase == 'Pending'"}

- name: immutable-secret-refused
  about: The data of an immutable Secret changes without the force mark; the site must keep the Secret and return to the old release.
  source: fluxcd/pkg ssa TestApply_Force
  from:
    - {apiVersion: v1, kind: Secret, metadata: {name: till, namespace: NS}, immutable: true, stringData: {lane: '1'}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - {apiVersion: v1, kind: Secret, metadata: {name: till, namespace: NS}, immutable: true, stringData: {lane: '2'}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
  state: rolledBack
  says: immutable
  want:
    - {object: Deployment/till, cel: "object.spec.template.spec.containers[0].image.endsWith(':1')"}
  always:
    - {object: Secret/till, cel: "object.data.lane == 'MQ=='"}

- name: duplicate-env
  about: A chart appends a second variable of the same name as an override, which helm install accepts; the last value must take effect.
  source: kubernetes/kubernetes#113482
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1', env: [{name: LOG, value: info}]}]}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1', env: [{name: LOG, value: info}, {name: LANE, value: '1'}, {name: LOG, value: debug}]}]}}}}
  want:
    - {object: Deployment/till, cel: "object.spec.template.spec.containers[0].env.filter(e, e.name == 'LOG')[size(object.spec.template.spec.containers[0].env.filter(e, e.name == 'LOG')) - 1].value == 'debug'"}
  back:
    - {object: Deployment/till, cel: "object.spec.template.spec.containers[0].env.map(e, e.value) == ['info']"}

- name: env-value-to-ref
  about: A technician sets a variable under an own field manager, then a release defines that variable with valueFrom; the refusal must name that manager.
  source: helm/helm#8994
  from:
    - &env-value-to-ref-1 {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  between:
    - {apply: {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {template: {spec: {containers: [{name: main, env: [{name: MILK, value: '9'}]}]}}}}, as: shop}
  to:
    - *env-value-to-ref-1
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1', env: [{name: MILK, valueFrom: {configMapKeyRef: {name: prices, key: milk}}}]}]}}}}
  state: rolledBack
  says: what the field manager shop

- name: namespace-on-clusterrole
  about: A release drops a stray namespace from a ClusterRole; the role is the same object and must not be pruned.
  source: argoproj/gitops-engine TestIgnoreNamespaceForClusterScopedResources
  from:
    - {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: NS-reader, namespace: NS}, rules: [{apiGroups: [''], resources: [configmaps], verbs: [get]}]}
  to:
    - {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: NS-reader}, rules: [{apiGroups: [''], resources: [configmaps], verbs: [get]}]}
  want:
    - {object: ClusterRole/NS-reader, cel: size(object.rules) == 1}
  back:
    - {object: ClusterRole/NS-reader, cel: '!has(object.metadata.deletionTimestamp)'}

- name: token-needs-account
  about: A token Secret arrives with its ServiceAccount and a controller fills the Secret; the Secret and its filled data must stay.
  source: helm/helm#7159
  from:
    - &token-needs-account-1 {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  to:
    - *token-needs-account-1
    - {apiVersion: v1, kind: Secret, metadata: {name: access, namespace: NS, annotations: {kubernetes.io/service-account.name: till}}, type: kubernetes.io/service-account-token}
    - {apiVersion: v1, kind: ServiceAccount, metadata: {name: till, namespace: NS}}
  after:
    - {patch: Secret/access, with: {data: {ca.crt: c2hvcA==}}, as: kube-controller-manager}
  want:
    - {object: Secret/access, cel: "'ca.crt' in object.data"}

- name: prune-after-crd-gone
  about: Someone removes a foreign CRD, then a release drops the resource of that kind; the unknown kind must not block pruning.
  source: fluxcd/kustomize-controller#90
  before:
    - {create: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string}}}}}}}]}}, as: kubectl-create}
  from:
    - {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS}, spec: {unit: kg}}
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  between:
    - {delete: CustomResourceDefinition/scales.NS.example}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
  after:
    - {create: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string}}}}}}}]}}, as: kubectl-create}
  want:
    - {object: ConfigMap/prices, gone: true}
    - {object: Deployment/till, cel: "object.spec.template.spec.containers[0].image.endsWith(':2')"}

- name: finalizer-holds-prune
  about: A foreign finalizer holds a pruned ConfigMap for a while; the other objects must be pruned, and the ConfigMap goes once the finalizer is released.
  source: fluxcd/kustomize-controller TestKustomizationReconciler_PruneFailedInventoryRetry
  from:
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: offers, namespace: NS}, data: {milk: '1'}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  between:
    - {patch: ConfigMap/prices, with: {metadata: {finalizers: [shop.example/hold]}}, as: shop-controller}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
  after:
    - {patch: ConfigMap/prices, with: {metadata: {finalizers: null}}, as: shop-controller}
  want:
    - {object: ConfigMap/prices, gone: true}
    - {object: ConfigMap/offers, gone: true}

- name: partitioned-statefulset
  about: A StatefulSet with a partition has updated only its highest pod; the release must count as healthy.
  source: helm/helm Test_ReadyChecker_statefulSetReady
  guards: {allowDelete: [StatefulSet]}
  from:
    - &partitioned-statefulset-1 {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  to:
    - *partitioned-statefulset-1
    - {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: ledger, namespace: NS, annotations: {test/status: manual}}, spec: {selector: {matchLabels: {app: ledger}}, template: {metadata: {labels: {app: ledger}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}, serviceName: ledger, replicas: 3, updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 2}}}}
  after:
    - {patch: StatefulSet/ledger, with: {status: {observedGeneration: 1, replicas: 3, readyReplicas: 3, availableReplicas: 3, currentReplicas: 2, updatedReplicas: 1, currentRevision: ledger-a, updateRevision: ledger-b}}, as: shop-controller, subresource: status}

- name: adopt-from-helm
  about: A release takes over a Deployment that helm installed; the Deployment must be updated in place and lose the variable that only helm had set.
  source: helm/helm TestInstallReleaseWithTakeOwnership_ResourceOwned
  before:
    - {apply: {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS, annotations: {meta.helm.sh/release-name: till, meta.helm.sh/release-namespace: NS}, labels: {app.kubernetes.io/managed-by: Helm}}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1', env: [{name: LEGACY, value: '1'}]}]}}}}, as: helm}
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:3'}]}}}}
  want:
    - {object: Deployment/till, cel: "object.spec.template.spec.containers[0].image.endsWith(':3') && !has(object.spec.template.spec.containers[0].env)"}

- name: hook-still-terminating
  about: The previous run of a hook is slow to terminate; the site must wait for the deletion and then run the new hook.
  source: helm/helm#6879
  from:
    - {apiVersion: batch/v1, kind: Job, metadata: {name: migrate, namespace: NS, annotations: {helm.sh/hook: 'pre-install,pre-upgrade'}}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}], restartPolicy: Never}}}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  between:
    - {patch: Job/migrate, with: {metadata: {finalizers: [shop.example/hold]}}, as: shop-controller}
  to:
    - {apiVersion: batch/v1, kind: Job, metadata: {name: migrate, namespace: NS, annotations: {helm.sh/hook: 'pre-install,pre-upgrade'}}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:2'}], restartPolicy: Never}}}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
  after:
    - {patch: Job/migrate, with: {metadata: {finalizers: null}}, as: shop-controller}
  recreated: [Job/migrate]
  want:
    - {object: Job/migrate, cel: "object.spec.template.spec.containers[0].image.endsWith(':2') && !has(object.metadata.deletionTimestamp)"}
  runs: {migrate: 2}

- name: selector-emptied
  about: Selectors become empty, which means all pods, and an empty rule allows all traffic; the empty objects must not be dropped.
  source: kubernetes/kubernetes#92913
  from:
    - {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: lanes, namespace: NS}, spec: {policyTypes: [Ingress], podSelector: {matchLabels: {app: till}}}}
    - {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: lanes, namespace: NS, annotations: {fleet.atoll.dev/health: 'off'}}, spec: {maxUnavailable: 1, selector: {matchLabels: {app: till}}}}
  to:
    - {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: lanes, namespace: NS}, spec: {policyTypes: [Ingress], podSelector: {}, ingress: [{}]}}
    - {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: lanes, namespace: NS, annotations: {fleet.atoll.dev/health: 'off'}}, spec: {maxUnavailable: 1, selector: {}}}
  want:
    - {object: NetworkPolicy/lanes, cel: '!has(object.spec.podSelector.matchLabels) && size(object.spec.ingress) == 1'}
    - {object: PodDisruptionBudget/lanes, cel: has(object.spec.selector) && !has(object.spec.selector.matchLabels)}
  back:
    - {object: NetworkPolicy/lanes, cel: '!has(object.spec.ingress)'}

- name: roleref-forced
  about: A binding with the force mark moves to a renamed Role; the binding is recreated, also in a rollback to a release without the mark.
  source: fluxcd/pkg ssa TestApply_Force
  from:
    - {apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: reader, namespace: NS}, rules: [{apiGroups: [''], resources: [configmaps], verbs: [get]}]}
    - {apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: till, namespace: NS}, roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: reader}, subjects: [{kind: ServiceAccount, name: default, namespace: NS}]}
  to:
    - {apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: viewer, namespace: NS}, rules: [{apiGroups: [''], resources: [configmaps], verbs: [get]}]}
    - {apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: till, namespace: NS, annotations: {fleet.atoll.dev/force: enabled}}, roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: viewer}, subjects: [{kind: ServiceAccount, name: default, namespace: NS}]}
  recreated: [RoleBinding/till]
  want:
    - {object: RoleBinding/till, cel: "object.roleRef.name == 'viewer'"}
  back:
    - {object: RoleBinding/till, cel: "object.roleRef.name == 'reader'"}

- name: port-edited-by-hand
  about: A technician changes the number of a named Service port, which is the list key; the repair must not fail on a duplicate port name.
  source: argoproj/argo-cd#4864
  from:
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80}]}}
  between:
    - {patch: Service/till, with: {spec: {ports: [{name: web, port: 8083}]}}, as: kubectl-edit}
  want:
    - {object: Service/till, cel: 'object.spec.ports.map(p, p.port) == [80]'}

- name: statefulset-claims-stay
  about: A StatefulSet is removed with permission; the claim that its controller created is no object of the release and must stay.
  source: argoproj/argo-cd#3050
  guards: {allowDelete: [StatefulSet, PersistentVolumeClaim]}
  from:
    - {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: ledger, namespace: NS}, spec: {selector: {matchLabels: {app: ledger}}, template: {metadata: {labels: {app: ledger}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}, serviceName: ledger, volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]}}
    - &statefulset-claims-stay-1 {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  between:
    - {create: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data-ledger-0, namespace: NS, labels: {app: ledger}}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}, as: kube-controller-manager}
  to:
    - *statefulset-claims-stay-1
  want:
    - {object: PersistentVolumeClaim/data-ledger-0, cel: '!has(object.metadata.deletionTimestamp)'}

- name: aggregated-role
  about: 'An aggregated ClusterRole has rules: [] in its manifest; a release must never wipe the rules that the controller filled in.'
  source: fluxcd/flux2#2257
  from:
    - {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: NS-all, labels: {rev: '1'}}, aggregationRule: {clusterRoleSelectors: [{matchLabels: {shop.example/into: NS}}]}, rules: []}
    - &aggregated-role-1 {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: NS-part, labels: {shop.example/into: NS}}, rules: [{apiGroups: [''], resources: [configmaps], verbs: [get]}]}
  between:
    - {apply: {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: NS-all}, rules: [{apiGroups: [''], resources: [configmaps], verbs: [get]}]}, as: clusterrole-aggregation-controller}
  to:
    - {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: NS-all, labels: {rev: '2'}}, aggregationRule: {clusterRoleSelectors: [{matchLabels: {shop.example/into: NS}}]}, rules: []}
    - *aggregated-role-1
  always:
    - {object: ClusterRole/NS-all, cel: size(object.rules) == 1}

- name: force-waits-finalizer
  about: A forced Secret has a finalizer; the site must wait until the old Secret is gone and then create the new Secret.
  source: fluxcd/pkg ssa TestApply_Force
  from:
    - {apiVersion: v1, kind: Secret, metadata: {name: till, namespace: NS, annotations: {fleet.atoll.dev/force: enabled}}, immutable: true, stringData: {lane: '1'}}
  between:
    - {patch: Secret/till, with: {metadata: {finalizers: [shop.example/hold]}}, as: shop-controller}
  to:
    - {apiVersion: v1, kind: Secret, metadata: {name: till, namespace: NS, annotations: {fleet.atoll.dev/force: enabled}}, immutable: true, stringData: {lane: '2'}}
  after:
    - {patch: Secret/till, with: {metadata: {finalizers: null}}, as: shop-controller}
  recreated: [Secret/till]
  want:
    - {object: Secret/till, cel: "object.data.lane == 'Mg==' && !has(object.metadata.deletionTimestamp)"}
  back:
    - {object: Secret/till, cel: "object.data.lane == 'MQ=='"}

- name: prune-denied
  about: A policy denies the deletion of a ConfigMap at first; the site must not forget the ConfigMap, and prunes it once the policy is unbound.
  source: fluxcd/kustomize-controller TestKustomizationReconciler_PruneFailedInventoryRetry
  before:
    - {create: {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy, metadata: {name: NS-rule}, spec: {matchConstraints: {namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: NS}}, resourceRules: [{apiGroups: [''], apiVersions: [v1], operations: [DELETE], resources: [configmaps]}]}, validations: [{expression: "oldObject.metadata.name != 'prices'"}]}}, as: kubectl-create}
    - {create: {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, metadata: {name: NS-rule}, spec: {policyName: NS-rule, validationActions: [Deny], matchResources: {namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: NS}}}}}, as: kubectl-create}
  from:
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
  between:
    - {awaitUndeletable: ConfigMap/prices}
  after:
    - {delete: ValidatingAdmissionPolicyBinding/NS-rule}
  want:
    - {object: ConfigMap/prices, gone: true}
    - {object: Deployment/till, cel: "object.spec.template.spec.containers[0].image.endsWith(':2')"}

- name: separators-in-data
  about: A ConfigMap holds document separators, empty lines and trailing newlines; the text must arrive unchanged.
  source: 'fluxcd/helm-controller#1442 and #1545'
  from:
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  to:
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {receipt: "---\ntop\n\n\n---\n# end\n\n"}}
  want:
    - {object: ConfigMap/prices, cel: "object.data.receipt == '---\\ntop\\n\\n\\n---\\n# end\\n\\n' && size(object.data) == 1"}

- name: hook-claim-survives
  about: A claim is a hook with the default delete policy; the guard must stop an upgrade from recreating the claim.
  source: helm/helm#8420 (variant with a claim)
  from:
    - &hook-claim-survives-1 {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: ledger, namespace: NS, annotations: {helm.sh/hook: 'pre-install,pre-upgrade'}}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  between:
    - {patch: PersistentVolumeClaim/ledger, with: {metadata: {annotations: {shop.example/original: '1'}}}, as: shop}
  to:
    - *hook-claim-survives-1
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
  want:
    - {object: PersistentVolumeClaim/ledger, cel: "'shop.example/original' in object.metadata.annotations"}
  always:
    - {object: PersistentVolumeClaim/ledger, cel: '!has(object.metadata.deletionTimestamp)'}

- name: moves-namespace
  about: A Deployment moves into a new namespace under the same name; the old copy must be pruned and the new copy must stay.
  source: fluxcd/flux#2269
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
    - &moves-namespace-1 {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  to:
    - {apiVersion: v1, kind: Namespace, metadata: {name: NS-b}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS-b}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
    - *moves-namespace-1
  stays: [Namespace/NS-b]

- name: kind-changes-unready
  about: A Deployment is replaced by a StatefulSet that never becomes ready; the old Deployment must keep serving meanwhile.
  source: argoproj/argo-cd#5080
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
    - &kind-changes-unready-1 {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80}]}}
  to:
    - {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: till, namespace: NS, annotations: {test/status: manual}}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}, serviceName: till}}
    - *kind-changes-unready-1
  state: progressing
  stays: [Deployment/till]
  want:
    - {object: Deployment/till, cel: '!has(object.metadata.deletionTimestamp)'}

- name: hpa-arrives
  about: A release removes replicas and adds an autoscaler; the Deployment must never fall to one replica.
  source: fluxcd/flux#924
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}, replicas: 4}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
    - {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: till, namespace: NS}, spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: till}, minReplicas: 2, maxReplicas: 9}}
  always:
    - {object: Deployment/till, cel: object.spec.replicas == 4}

- name: operator-outlives-cr
  about: An operator leaves with its resource, whose finalizer is still pending; the operator and its account must stay to process the finalizer.
  source: argoproj/argo-cd#9296
  from:
    - {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string}}}}}}}]}}
    - {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS}, spec: {unit: kg}}
    - {apiVersion: v1, kind: ServiceAccount, metadata: {name: operator, namespace: NS}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: operator, namespace: NS}, spec: {selector: {matchLabels: {app: operator}}, template: {metadata: {labels: {app: operator}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}], serviceAccountName: operator}}}}
    - &operator-outlives-cr-1 {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  between:
    - {patch: Scale/deli, with: {metadata: {finalizers: [shop.example/hold]}}, as: shop-controller}
  to:
    - *operator-outlives-cr-1
  stays: [CustomResourceDefinition/scales.NS.example, Deployment/operator, ServiceAccount/operator]
  want:
    - {object: Deployment/operator, cel: '!has(object.metadata.deletionTimestamp)'}
    - {object: ServiceAccount/operator, cel: '!has(object.metadata.deletionTimestamp)'}
    - {object: Scale/deli, cel: has(object.metadata.deletionTimestamp)}
  says: waits for the finalizer
  oneWay: true
