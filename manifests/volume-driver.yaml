# The driver of replicated volumes. pkg/volume/claims creates its StorageClasses, and says why those are not here.
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: replicated.atoll.dev
spec:
  # A volume's own record says where it is mounted, and its epoch fences a former writer.
  attachRequired: false
  fsGroupPolicy: File
  volumeLifecycleModes: [Persistent]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: atoll:volumes
rules:
  - {apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [get, list, create, delete]}
  - {apiGroups: [""], resources: [persistentvolumes], verbs: [get, create, update, delete]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, list, create, update, delete]} # changed by a migration
  - {apiGroups: [""], resources: [persistentvolumeclaims/status], verbs: [update]}
  # Whether a claim without a class stays local.
  - {apiGroups: [apps], resources: [deployments, statefulsets], verbs: [list]}
  - {apiGroups: [apps], resources: [statefulsets/status], verbs: [patch]} # woken after a migration
  - {apiGroups: [""], resources: [resourcequotas], verbs: [list]} # read before one
  - {apiGroups: [postgresql.cnpg.io], resources: [clusters], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: atoll:volumes
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "atoll:volumes"}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: User, name: "system:atoll-controller"}
