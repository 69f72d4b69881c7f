# The address of the cluster's DNS. There are no pods behind it: every node answers itself and adds itself as an endpoint.
# Queries are spread over the nodes that are Ready: the endpoints carry no hints, so trafficDistribution has no effect.
apiVersion: v1
kind: Service
metadata:
  name: kube-dns
  namespace: kube-system
  labels:
    k8s-app: kube-dns
    kubernetes.io/cluster-service: "true"
    kubernetes.io/name: CoreDNS
spec:
  clusterIP: "%{CLUSTER_DNS}%"
  trafficDistribution: PreferSameNode
  ports:
    - {name: dns, port: 53, protocol: UDP}
    - {name: dns-tcp, port: 53, protocol: TCP}
