apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata:
  name: kvm
spec:
  spec:
    devices:
      requests:
        - name: kvm
          exactly: {deviceClassName: kvm}
---
apiVersion: v1
kind: Service
metadata:
  name: vm
spec:
  type: LoadBalancer # answers at the site's virtual IP
  selector: {app: vm}
  ports:
    - {name: http, port: 8080} # each port needs a hostfwd in run.sh
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: vm
spec:
  serviceName: vm
  replicas: 1
  selector:
    matchLabels: {app: vm}
  template:
    metadata:
      labels: {app: vm}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 120 # for the guest's shutdown
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      resourceClaims:
        - {name: kvm, resourceClaimTemplateName: kvm}
      containers:
        - name: qemu
          image: hub.example.com/back-office/qemu:1
          command: [/bin/sh, /vm/run.sh]
          workingDir: /data
          env:
            - {name: ACCELERATOR, value: "${accelerator}"}
            - {name: GUEST_MEMORY, value: "${guestMemory}"}
          # QEMU accepts connections even while the guest is down, so a TCP probe would prove nothing.
          readinessProbe:
            httpGet: {path: /, port: 8080}
            periodSeconds: 5
            timeoutSeconds: 5
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          resources:
            claims: [{name: kvm}]
            requests: {cpu: 500m, memory: "${podMemory}"}
          volumeMounts:
            - {name: scripts, mountPath: /vm}
            - {name: image, mountPath: /image}
            - {name: tmp, mountPath: /tmp}
            - {name: data, mountPath: /data}
      volumes:
        - name: scripts
          configMap: {name: vm}
        - name: image
          image: {reference: hub.example.com/back-office/disk:1}
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        storageClassName: replicated
        resources:
          requests:
            storage: ${claimSize}
