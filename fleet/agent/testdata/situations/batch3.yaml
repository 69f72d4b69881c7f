- name: volume-name-unpinned
  about: A release stops naming the volume of a bound claim. The hub refuses the push, with a remedy.
  source: fluxcd/flux2#2386, grafana/helm-charts#3125
  from:
    - {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: ledger, namespace: NS}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, volumeName: NS-volume}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: ledger, namespace: NS}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
  state: refused
  says: keep the old value

- name: half-owned-container
  about: Another manager owns one variable of a sidecar that a release removes; the sidecar must go whole instead of staying without an image.
  source: fluxcd/kustomize-controller#1722
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}, {name: printer, image: shop.example/printer}]}}}}
  between:
    - {patch: Deployment/till, with: {spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}, {name: printer, image: shop.example/printer, env: [{name: LOG, value: debug}]}]}}}}, as: legacy-controller}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
  want:
    - {object: Deployment/till, cel: "size(object.spec.template.spec.containers) == 1 && object.spec.template.spec.containers[0].image.endsWith(':2')"}

- name: api-version-changes
  about: An autoscaler moves from autoscaling/v1 to v2 and changes its target; the object must change in place and not be pruned under its old version.
  source: fluxcd/flux2#3202
  from:
    - &api-version-changes-1 {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
    - {apiVersion: autoscaling/v1, kind: HorizontalPodAutoscaler, metadata: {name: till, namespace: NS}, spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: till}, minReplicas: 2, maxReplicas: 9, targetCPUUtilizationPercentage: 60}}
  to:
    - *api-version-changes-1
    - {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: till, namespace: NS}, spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: till}, minReplicas: 2, maxReplicas: 5, metrics: [{type: Resource, resource: {name: memory, target: {type: Utilization, averageUtilization: 70}}}]}}
  want:
    - {object: HorizontalPodAutoscaler/till, cel: object.spec.maxReplicas == 5}
  back:
    - {object: HorizontalPodAutoscaler/till, cel: object.spec.maxReplicas == 9}

- name: adopt-client-side-apply
  about: A ConfigMap first made by kubectl apply is adopted, and the next release removes a key; the key must not survive under the old manager.
  source: fluxcd/kustomize-controller#486
  before:
    - {create: {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS, annotations: {kubectl.kubernetes.io/last-applied-configuration: '{"data":{"milk":"1","eggs":"3"}}'}}, data: {milk: '1', eggs: '3'}}, as: kubectl-client-side-apply}
  from:
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1', eggs: '3'}}
  to:
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  want:
    - {object: ConfigMap/prices, cel: "!('eggs' in object.data)"}

- name: crd-name-conflict
  about: A new CRD claims a kind that another CRD already has, so its names are never accepted; the release must fail and name the CRD.
  source: argoproj/gitops-engine TestCustomResourceDefinitionHealth
  guards: {allowDelete: [CustomResourceDefinition/balances.NS.example]}
  from:
    - &crd-name-conflict-1 {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string}}}}}}}]}}
    - &crd-name-conflict-2 {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS}, spec: {unit: kg}}
  to:
    - *crd-name-conflict-1
    - *crd-name-conflict-2
    - {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: balances.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: balances}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string}}}}}}}]}}
  state: rolledBack
  says: balances
  want:
    - {object: Scale/deli, cel: '!has(object.metadata.deletionTimestamp)'}

- name: crd-leaves-with-data
  about: A CRD leaves the chart while staff have created resources of that kind; the guard must keep the CRD and the resources.
  source: rancher/fleet#5406
  from:
    - {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string}}}}}}}]}}
    - &crd-leaves-with-data-1 {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  between:
    - {create: {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS}, spec: {unit: kg}}, as: kubectl-create}
  to:
    - *crd-leaves-with-data-1
  stays: [CustomResourceDefinition/scales.NS.example]
  want:
    - {object: CustomResourceDefinition/scales.NS.example, cel: '!has(object.metadata.deletionTimestamp)'}
    - {object: Scale/deli, cel: '!has(object.metadata.deletionTimestamp)'}

- name: claim-template-label
  about: A chart version label in a claim template changes without the force mark; the release must fail clearly and the StatefulSet must stay.
  source: helm/charts#7803
  from:
    - {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: ledger, namespace: NS}, spec: {selector: {matchLabels: {app: ledger}}, template: {metadata: {labels: {app: ledger}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}, serviceName: ledger, volumeClaimTemplates: [{metadata: {name: data, labels: {chart: ledger-1}}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]}}
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  to:
    - {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: ledger, namespace: NS}, spec: {selector: {matchLabels: {app: ledger}}, template: {metadata: {labels: {app: ledger}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}, serviceName: ledger, volumeClaimTemplates: [{metadata: {name: data, labels: {chart: ledger-2}}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]}}
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '2'}}
  state: rolledBack
  says: ledger
  want:
    - {object: ConfigMap/prices, cel: "object.data.milk == '1'"}
  always:
    - {object: StatefulSet/ledger, cel: "object.spec.template.spec.containers[0].image.endsWith(':1') && !has(object.metadata.deletionTimestamp)"}

- name: keep-renamed
  about: A versioned Secret with the keep mark is renamed; both Secrets stay, and a rollback must take the kept Secret back without an error.
  source: helm/helm#13142
  from:
    - {apiVersion: v1, kind: Secret, metadata: {name: till-1, namespace: NS, annotations: {helm.sh/resource-policy: keep}}, stringData: {lane: '1'}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1', envFrom: [{secretRef: {name: till-1}}]}]}}}}
  to:
    - {apiVersion: v1, kind: Secret, metadata: {name: till-2, namespace: NS, annotations: {helm.sh/resource-policy: keep}}, stringData: {lane: '2'}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1', envFrom: [{secretRef: {name: till-2}}]}]}}}}
  stays: [Secret/till-1, Secret/till-2]

- name: job-with-ttl
  about: An ordinary Job asks to be deleted when finished; the Job must run once and stay as the record of its run.
  source: fluxcd/pkg ssa TestWaitForSet_JobWithTTL
  from:
    - &job-with-ttl-1 {apiVersion: batch/v1, kind: Job, metadata: {name: migrate, namespace: NS}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}], restartPolicy: Never}}, ttlSecondsAfterFinished: 0}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - *job-with-ttl-1
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
  always:
    - {object: Job/migrate, cel: '!has(object.spec.ttlSecondsAfterFinished)'}
  runs: {migrate: 1}

- name: namespace-leaves-kept-child
  about: A Namespace leaves the release while a ConfigMap in it is still wanted; deleting the Namespace would take the ConfigMap, so the Namespace must stay.
  source: fluxcd/kustomize-controller#403
  guards: {allowDelete: [Namespace]}
  from:
    - {apiVersion: v1, kind: Namespace, metadata: {name: NS-b}}
    - &namespace-leaves-kept-child-1 {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS-b}, data: {milk: '1'}}
  to:
    - *namespace-leaves-kept-child-1
  stays: [Namespace/NS-b]
  always:
    - {object: Namespace/NS-b, cel: '!has(object.metadata.deletionTimestamp)'}

- name: suspended-job
  about: A release adds a suspended Job; the Job has not completed, so the release must not count as healthy.
  source: argoproj/gitops-engine TestJob
  from:
    - &suspended-job-1 {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  to:
    - *suspended-job-1
    - {apiVersion: batch/v1, kind: Job, metadata: {name: migrate, namespace: NS, annotations: {test/status: manual}}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}], restartPolicy: Never}}, suspend: true}}
  state: progressing
  says: migrate

- name: hook-account-same-weight
  about: A hook Job and its hook ServiceAccount have the same weight and hook-succeeded; the account must exist for as long as the Job runs.
  source: helm/helm#12414
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
    - {apiVersion: v1, kind: ServiceAccount, metadata: {name: migrate, namespace: NS, annotations: {helm.sh/hook: pre-upgrade, helm.sh/hook-weight: '-3', helm.sh/hook-delete-policy: 'before-hook-creation,hook-succeeded'}}}
    - {apiVersion: batch/v1, kind: Job, metadata: {name: migrate, namespace: NS, annotations: {helm.sh/hook: pre-upgrade, helm.sh/hook-weight: '-3', helm.sh/hook-delete-policy: 'before-hook-creation,hook-succeeded', test/status: manual}}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}], serviceAccountName: migrate, restartPolicy: Never}}}}
  state: progressing
  want:
    - {object: ServiceAccount/migrate, cel: '!has(object.metadata.deletionTimestamp)'}
    - {object: Job/migrate, cel: '!has(object.metadata.deletionTimestamp)'}
  always:
    - {object: Deployment/till, cel: "object.spec.template.spec.containers[0].image.endsWith(':1')"}

- name: hook-ttl-zero
  about: A hook Job has a zero TTL. The site must drop the TTL, so that the Job is still there to be seen, and run the hook once.
  source: argoproj/argo-cd#21055
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
    - {apiVersion: batch/v1, kind: Job, metadata: {name: migrate, namespace: NS, annotations: {helm.sh/hook: post-upgrade}}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}], restartPolicy: Never}}, ttlSecondsAfterFinished: 0}}
  runs: {migrate: 1}
  want:
    - {object: Job/migrate, cel: '!has(object.spec.ttlSecondsAfterFinished)'}

- name: test-hook-left-out
  about: A chart gains test hooks, one with the legacy name test-success and a missing account; no test hook may be applied or checked.
  source: fluxcd/kustomize-controller#426
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
    - {apiVersion: v1, kind: Pod, metadata: {name: probe, namespace: NS, annotations: {helm.sh/hook: test-success}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}], serviceAccountName: absent}}
    - {apiVersion: batch/v1, kind: Job, metadata: {name: check, namespace: NS, annotations: {helm.sh/hook: test, test/status: failed}}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}], restartPolicy: Never}}}}
  want:
    - {object: Pod/probe, gone: true}
    - {object: Job/check, gone: true}
  runs: {check: 0}

- name: cr-edited-by-hand
  about: Someone changes, removes and adds fields of a custom resource; all three changes must be repaired without a loop.
  source: fluxcd/helm-controller#805
  from:
    - {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string}, tare: {type: integer}, lanes: {type: array, items: {type: integer}}}}}}}}]}}
    - {apiVersion: NS.example/v1, kind: Scale, metadata: {name: deli, namespace: NS}, spec: {unit: kg, lanes: [1, 2]}}
  between:
    - {patch: Scale/deli, with: {spec: {unit: null, lanes: [2], tare: 4}}, as: kubectl-edit}
  want:
    - {object: Scale/deli, cel: "object.spec.unit == 'kg' && object.spec.lanes == [1, 2] && !has(object.spec.tare)"}

- name: deadline-exceeded
  about: A new Deployment reports ProgressDeadlineExceeded; the site must roll back and still have the ConfigMap of the old release.
  source: fluxcd/kustomize-controller#933
  from:
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS, annotations: {test/status: manual}}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  after:
    - {patch: Deployment/till, with: {status: {observedGeneration: 1, replicas: 1, updatedReplicas: 1, conditions: [{type: Progressing, status: 'False', reason: ProgressDeadlineExceeded}]}}, as: shop-controller, subresource: status}
  state: rolledBack
  says: till
  recreated: [ConfigMap/prices]
  deadline: 20s

- name: empty-lists-and-quantities
  about: A chart renders empty lists, false values and quantities that the server rewrites; the differences must not count as drift.
  source: rancher/fleet#292
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1', args: [], env: [{name: NOTE, value: ''}], resources: {limits: {cpu: 1000m, memory: 1024Mi}, requests: {cpu: 0.5}}}], tolerations: [], nodeSelector: {}, hostNetwork: false}}}}
  want:
    - {object: Deployment/till, cel: "object.spec.template.spec.containers[0].resources.limits.cpu == '1' && object.spec.template.spec.containers[0].resources.requests.cpu == '500m'"}

- name: adopt-foreign-account
  about: A release declares a ServiceAccount that a provisioning tool created; adoption must keep the annotation of that tool.
  source: fluxcd/flux2#1485
  before:
    - {create: {apiVersion: v1, kind: ServiceAccount, metadata: {name: till, namespace: NS, annotations: {shop.example/identity: lane-1}}}, as: provisioner}
  from:
    - {apiVersion: v1, kind: ServiceAccount, metadata: {name: till, namespace: NS}}
  to:
    - {apiVersion: v1, kind: ServiceAccount, metadata: {name: till, namespace: NS}, automountServiceAccountToken: false}
  always:
    - {object: ServiceAccount/till, cel: "object.metadata.annotations['shop.example/identity'] == 'lane-1'"}

- name: wrong-type
  about: A release gives a number where a string belongs. The hub refuses the push, with a remedy.
  source: argoproj/gitops-engine TestDiff_KnownTypeInvalidValue
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2', env: [{name: LANE, value: 4}]}]}}}}
  state: refused
  says: put it in quotes

- name: pull-secret-injected
  about: A controller adds secrets to a ServiceAccount whose manifest names none; the entries must survive a release.
  source: argoproj/gitops-engine TestThreeWayDiffExample1, stackrox/stackrox#12124
  from:
    - {apiVersion: v1, kind: ServiceAccount, metadata: {name: till, namespace: NS}}
  between:
    - {patch: ServiceAccount/till, with: {imagePullSecrets: [{name: registry}], secrets: [{name: registry}]}, as: registry-controller}
  to:
    - {apiVersion: v1, kind: ServiceAccount, metadata: {name: till, namespace: NS, labels: {rev: '2'}}}
  always:
    - {object: ServiceAccount/till, cel: size(object.imagePullSecrets) == 1 && size(object.secrets) == 1}

- name: pod-needs-priority-class
  about: A bare Pod arrives with its PriorityClass and RuntimeClass; admission needs both classes first.
  source: helm/helm#5916
  from:
    - &pod-needs-priority-class-1 {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
  to:
    - *pod-needs-priority-class-1
    - {apiVersion: v1, kind: Pod, metadata: {name: scale, namespace: NS}, spec: {containers: [{name: main, image: 'shop.example/till:1'}], priorityClassName: NS-high, runtimeClassName: NS-box}}
    - {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: NS-high}, value: 1000}
    - {apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: {name: NS-box}, handler: runc}
  want:
    - {object: Pod/scale, cel: object.spec.priority == 1000}

- name: class-allows-growth
  about: One release allows expansion in a StorageClass and grows a claim of that class; the class must be changed first.
  source: fluxcd/pkg#347 (variant)
  from:
    - {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: NS-disk}, provisioner: shop.example/disk}
    - {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: ledger, namespace: NS}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, storageClassName: NS-disk}}
  to:
    - {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: ledger, namespace: NS}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}, storageClassName: NS-disk}}
    - {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: NS-disk}, provisioner: shop.example/disk, allowVolumeExpansion: true}
  want:
    - {object: PersistentVolumeClaim/ledger, cel: "object.spec.resources.requests.storage == '2Gi'"}

- name: generate-name-hook
  about: A hook Job has only generateName, which Helm accepts; the hook must run and the release must complete.
  source: helm/helm#3348, TestValidateNameAndGenerateName
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
    - {apiVersion: batch/v1, kind: Job, metadata: {namespace: NS, annotations: {helm.sh/hook: pre-upgrade, helm.sh/hook-delete-policy: hook-succeeded}, generateName: migrate-}, spec: {template: {spec: {containers: [{name: main, image: 'shop.example/till:1'}], restartPolicy: Never}}}}
  want:
    - {object: Deployment/till, cel: "object.spec.template.spec.containers[0].image.endsWith(':2')"}

- name: crd-placeholder-ca
  about: An established CRD gains a conversion webhook with a placeholder caBundle for a later injection; the placeholder must not fail the release.
  source: fluxcd/pkg ssa TestResourceManager_ApplyAllStaged_CRDWebhookCABundle
  from:
    - {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string}}}}}}}]}}
  to:
    - {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example}, spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {unit: {type: string}}}}}}}], conversion: {strategy: Webhook, webhook: {conversionReviewVersions: [v1], clientConfig: {caBundle: Cg==, service: {name: absent, namespace: NS}}}}}}
  want:
    - {object: CustomResourceDefinition/scales.NS.example, cel: "object.spec.conversion.strategy == 'Webhook'"}

- name: nodeport-to-clusterip
  about: A LoadBalancer Service with allocated ports becomes ClusterIP; the allocated fields must not block the change in either direction.
  source: rancher/charts#71
  from:
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80}], type: LoadBalancer, externalTrafficPolicy: Local}}
  to:
    - {apiVersion: v1, kind: Service, metadata: {name: till, namespace: NS}, spec: {selector: {app: till}, ports: [{name: web, port: 80}], type: ClusterIP}}
  want:
    - {object: Service/till, cel: '!has(object.spec.ports[0].nodePort) && !has(object.spec.healthCheckNodePort)'}
  back:
    - {object: Service/till, cel: 'has(object.spec.ports[0].nodePort)'}

- name: duplicate-container-port
  about: A container gives one port two names, which helm install accepts. The hub refuses the push, with a remedy.
  source: kubernetes/kubernetes#113482, argoproj/argo-rollouts#2750
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1', ports: [{name: web, containerPort: 8080}]}]}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1', ports: [{name: web, containerPort: 8080}, {name: metrics, containerPort: 8080}]}]}}}}
  state: refused
  says: keep one of them

- name: ignored-object
  about: An operator marks a live ConfigMap as ignored and edits the data; neither repair, release nor rollback may touch the ConfigMap.
  source: fluxcd/pkg ssa TestApply_Exclusions
  from:
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  between:
    - {patch: ConfigMap/prices, with: {metadata: {annotations: {fleet.atoll.dev/drift: ignore}}, data: {milk: '9'}}, as: kubectl-edit}
  to:
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '2'}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}}
  says: prices
  want:
    - {object: Deployment/till, cel: "object.spec.template.spec.containers[0].image.endsWith(':2')"}
  always:
    - {object: ConfigMap/prices, cel: "object.data.milk == '9'"}
  back:
    - {object: ConfigMap/prices, cel: "object.data.milk == '9'"}

- name: force-spares-claim
  about: A claim with the force mark changes its access mode without allowDelete; the claim must never be deleted.
  source: fluxcd/flux2#4392
  from:
    - {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: ledger, namespace: NS, annotations: {fleet.atoll.dev/force: enabled}}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
  to:
    - {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: ledger, namespace: NS, annotations: {fleet.atoll.dev/force: enabled}}, spec: {accessModes: [ReadWriteMany], resources: {requests: {storage: 1Gi}}}}
  state: rolledBack
  says: ledger
  always:
    - {object: PersistentVolumeClaim/ledger, cel: '!has(object.metadata.deletionTimestamp)'}

- name: exported-manifest
  about: A manifest exported from another cluster carries status and server metadata. The hub refuses the push, with a remedy.
  source: 'rancher/fleet bundle_deployment_drift_test.go (status), fluxcd/pkg#162 and #217'
  from:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  to:
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: till, namespace: NS, creationTimestamp: '2024-05-01T08:00:00Z', generation: 12, resourceVersion: '17', uid: 11111111-2222-4333-8444-555555555555}, spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}, creationTimestamp: null}, spec: {containers: [{name: main, image: 'shop.example/till:2'}]}}}, status: {replicas: 5, observedGeneration: 12}}
  state: refused
  says: take it away

- name: webhook-arrives
  about: A release adds a fail-closed webhook that does not answer yet and swaps ConfigMaps that the webhook matches; release and rollback must both complete.
  source: helm/helm#30701
  from:
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: offers, namespace: NS}, data: {milk: '1'}}
  to:
    - {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingWebhookConfiguration, metadata: {name: NS-check}, webhooks: [{name: check.shop.example, admissionReviewVersions: [v1], sideEffects: None, timeoutSeconds: 1, failurePolicy: Fail, namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: NS}}, rules: [{apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [configmaps]}], clientConfig: {service: {name: absent, namespace: NS}}}]}
    - {apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, data: {milk: '1'}}
    - {apiVersion: apps/v1, kind: Deployment, metadata: {name: check, namespace: NS}, spec: {selector: {matchLabels: {app: check}}, template: {metadata: {labels: {app: check}}, spec: {containers: [{name: main, image: 'shop.example/till:1'}]}}}}
  back:
    - {object: ValidatingWebhookConfiguration/NS-check, gone: true}
    - {object: ConfigMap/offers, cel: '!has(object.metadata.deletionTimestamp)'}
