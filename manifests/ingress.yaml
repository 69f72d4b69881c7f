# The built-in ingress controller. There are no pods: each node runs its own proxy.
# The leader marks the class as the default while the site has no other controller.
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: atoll
spec:
  controller: atoll.dev/ingress
---
# The leader keeps the certificates that nodes serve here, and the Services of Gateways that have no ports on the nodes.
apiVersion: v1
kind: Namespace
metadata:
  name: atoll-ingress
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: atoll:ingress-node
rules:
  - {apiGroups: [networking.k8s.io], resources: [ingresses, ingressclasses], verbs: [list, watch]}
  - {apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions], verbs: [get, list, watch]}
  - {apiGroups: [gateway.networking.k8s.io], resources: [gatewayclasses, gateways, httproutes, grpcroutes, referencegrants], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: atoll:ingress-node
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "atoll:ingress-node"}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: Group, name: "atoll:agents"}
---
# These are the only Secrets that an agent may read, apart from those of its pods.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: atoll:ingress-node
  namespace: atoll-ingress
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: atoll:ingress-node
  namespace: atoll-ingress
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "atoll:ingress-node"}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: Group, name: "atoll:agents"}
---
# The leader watches each Secret that an Ingress or Gateway names. Its right to write the status of Ingresses and
# Gateways is in access.yaml, because it must still withdraw their addresses after --disable ingress has removed
# this file.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: atoll:ingress-leader
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [ingressclasses], resourceNames: [atoll], verbs: [patch]}
  - {apiGroups: [gateway.networking.k8s.io], resources: [gatewayclasses/status, httproutes/status, grpcroutes/status], verbs: [patch]}
  - {apiGroups: [gateway.networking.k8s.io], resources: [gatewayclasses], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: atoll:ingress-leader
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "atoll:ingress-leader"}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: User, name: "system:atoll-controller"}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: atoll:ingress-leader
  namespace: atoll-ingress
rules:
  - {apiGroups: [""], resources: [secrets, services], verbs: [create, update, delete]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [create, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: atoll:ingress-leader
  namespace: atoll-ingress
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "atoll:ingress-leader"}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: User, name: "system:atoll-controller"}
