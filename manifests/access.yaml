# What the parts of atoll may do. Each has an identity of its own; none is an administrator except the one that applies manifests.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: atoll:kubelet-api-admins
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "system:kubelet-api-admin"}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: Group, name: "atoll:kubelet-api-admins"}
---
# Metrics are read from the kubelets and served through an aggregated API.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: atoll:metrics-server
rules:
  - {apiGroups: [""], resources: [nodes/metrics], verbs: [get]}
  - {apiGroups: [""], resources: [nodes, pods], verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: atoll:metrics-server
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "atoll:metrics-server"}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: User, name: "system:metrics-server"}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: atoll:metrics-server:auth-delegator
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "system:auth-delegator"}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: User, name: "system:metrics-server"}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: atoll:metrics-server:auth-reader
  namespace: kube-system
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: extension-apiserver-authentication-reader}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: User, name: "system:metrics-server"}
---
# Reading metrics is part of viewing, as it is with the metrics-server of other distributions.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: atoll:aggregated-metrics-reader
  labels:
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - {apiGroups: [metrics.k8s.io], resources: [pods, nodes], verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: atoll:coredns
rules:
  - {apiGroups: [""], resources: [endpoints, services, pods, namespaces], verbs: [list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: atoll:coredns
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "atoll:coredns"}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: User, name: "system:coredns"}
---
# What runs on every node beside the kubelet: pod network, network policy, DNS, local volumes, the overlay between nodes.
# Which of these objects a node may change is decided in pkg/kube/apiserver: its own.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: atoll:agent
rules:
  - {apiGroups: [""], resources: [nodes, pods, namespaces, services, persistentvolumeclaims], verbs: [get, list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [get, list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [get, list, watch]}
  - {apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [persistentvolumes], verbs: [get, list, watch, create, patch, update, delete]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [patch, update]}
  - {apiGroups: [""], resources: [persistentvolumeclaims/status], verbs: [patch]} # the capacity of a claim that has grown
  - {apiGroups: [""], resources: [nodes/status], verbs: [patch]}
  # Which pods are needed to trade, and so are evicted last.
  - {apiGroups: [apps], resources: [deployments, statefulsets, daemonsets], verbs: [list, watch]}
  - {apiGroups: [admissionregistration.k8s.io], resources: [validatingwebhookconfigurations, mutatingwebhookconfigurations], verbs: [list, watch]}
  - {apiGroups: [""], resources: [events], verbs: [create, patch, update]}
  - {apiGroups: [events.k8s.io], resources: [events], verbs: [create, patch, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: atoll:agents
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "atoll:agent"}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: Group, name: "atoll:agents"}
---
# The node's own DNS endpoint, in kube-system only.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: atoll:dns-endpoints
  namespace: kube-system
rules:
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [get, create, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: atoll:dns-endpoints
  namespace: kube-system
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "atoll:dns-endpoints"}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: Group, name: "atoll:agents"}
---
# The scheduler reads which workloads are needed to trade.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: atoll:scheduler
rules:
  - {apiGroups: [apps], resources: [deployments, statefulsets, daemonsets], verbs: [list, watch]}
  - {apiGroups: [admissionregistration.k8s.io], resources: [validatingwebhookconfigurations, mutatingwebhookconfigurations], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: atoll:scheduler
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "atoll:scheduler"}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: User, name: "system:kube-scheduler"}
---
# Controllers of ours that run on one server at a time.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: atoll:controller
rules:
  - {apiGroups: [""], resources: [services, nodes, pods], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [services/status], verbs: [patch, update]}
  - {apiGroups: [networking.k8s.io], resources: [ingresses], verbs: [list]}
  - {apiGroups: [networking.k8s.io], resources: [ingresses/status], verbs: [update]}
  - {apiGroups: [gateway.networking.k8s.io], resources: [gateways], verbs: [list]}
  - {apiGroups: [gateway.networking.k8s.io], resources: [gateways/status], verbs: [patch]}
  - {apiGroups: [""], resources: [nodes], verbs: [patch, delete]} # delete: of servers that were put out
  # Fail-over: nodes that are silent are marked so, pods of dead ones go.
  - {apiGroups: [""], resources: [nodes/status, pods/status], verbs: [patch]}
  - {apiGroups: [""], resources: [pods], verbs: [delete]}
  # The certificates of Services with the annotation atoll.dev/tls-secret.
  - {apiGroups: [""], resources: [secrets], verbs: [get, list, create, update, delete]}
  # The device classes of the SiteSettings, and why a pod waits for a device.
  - {apiGroups: [resource.k8s.io], resources: [deviceclasses], verbs: [list, create, update, delete]}
  - {apiGroups: [resource.k8s.io], resources: [resourceclaims, resourceslices], verbs: [list]}
  - {apiGroups: [node.k8s.io], resources: [runtimeclasses], verbs: [get, create]} # for NVIDIA's runtime
  - {apiGroups: [atoll.dev], resources: [clusterversions], verbs: [get, list, watch]}
  - {apiGroups: [atoll.dev], resources: [clusterversions/status], verbs: [patch]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [events], verbs: [create, patch, update, list, watch]} # warnings travel with the logs
  - {apiGroups: [events.k8s.io], resources: [events], verbs: [create, patch, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: atoll:controller
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "atoll:controller"}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: User, name: "system:atoll-controller"}
---
# Elections where the datastore is somebody else's, and the secrets with which nodes join.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: atoll:controller
  namespace: kube-system
rules:
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, create, update]}
  - {apiGroups: [""], resources: [secrets], verbs: [get, list, create, update, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: atoll:controller
  namespace: kube-system
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "atoll:controller"}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: User, name: "system:atoll-controller"}
