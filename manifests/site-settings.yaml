# Settings that apply to every node of a site. internal/contract/settings validates what this schema cannot express.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: sitesettings.atoll.dev
spec:
  group: atoll.dev
  scope: Cluster
  names: {kind: SiteSettings, listKind: SiteSettingsList, plural: sitesettings, singular: sitesettings}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}
        - {name: Status, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].message'}
      schema:
        openAPIV3Schema:
          description: SiteSettings sets registries, CAs, DNS, the HTTP proxy and NTP servers for every node of a site.
          type: object
          required: [spec]
          x-kubernetes-validations:
            - {rule: self.metadata.name == 'atoll', message: "there is one SiteSettings object, and its name is atoll"}
          properties:
            spec:
              type: object
              properties:
                virtualIP:
                  description: An unused IPv4 address in the servers' subnet, which a live server holds. It wins over the servers' vip; an empty value leaves that in force.
                  type: string
                  maxLength: 15
                releasedVirtualIPs:
                  description: Former virtual IPs that no client uses any more. The site answers on a former address until it is listed here. Empty entries and other addresses have no effect.
                  type: array
                  maxItems: 100
                  items: {type: string, maxLength: 64}
                networks:
                  description: Further LANs of the nodes, such as a payment network. From each, only the Services with the annotation atoll.dev/network answer.
                  type: array
                  maxItems: 8
                  items:
                    type: object
                    required: [name, subnet]
                    properties:
                      name: {description: The value of the Services' annotation., type: string, maxLength: 63}
                      subnet: {description: "An IPv4 subnet, like 10.20.0.0/24. A node uses the interface that has an address in it.", type: string, maxLength: 64}
                      virtualIPs:
                        description: Unused addresses in the subnet, which the leading server holds. A Service gets the first, or its loadBalancerIP.
                        type: array
                        maxItems: 4
                        items: {type: string, maxLength: 64}
                      namespaces:
                        description: The namespaces that may publish Services on this network, and whose pods may connect to it.
                        type: array
                        maxItems: 64
                        items: {type: string, maxLength: 63}
                routeBetweenNetworks:
                  description: Whether nodes forward IPv4 packets between interfaces that are not in networks. Without a value, only nodes that first ran a version before 0.4 do.
                  type: boolean
                routeToPodsFrom:
                  description: IPv4 addresses or subnets that may connect to pods and cluster IPs through a node. Others reach only what is published. Empty entries have no effect.
                  type: array
                  maxItems: 64
                  items: {type: string, maxLength: 64}
                failover:
                  description: How soon the pods of a silent server move, quick (3.5 s) or patient (18 s). Without a value, sites founded below capability level 12 are patient, and others quick.
                  type: string
                  maxLength: 64
                certificates:
                  description: Certificates for Services with the annotation atoll.dev/tls-secret, and for Ingress hosts below SITE.atoll.internal.
                  type: object
                  properties:
                    issuer: {description: "With hub, the site gets an intermediate CA from its hub. The default is none.", type: string, maxLength: 64}
                    roots:
                      description: The roots of other hubs, or of this hub after a rekey, in PEM. Apps trust them, and the site may change over to one of them.
                      type: array
                      maxItems: 32
                      items: {type: string, maxLength: 4096}
                profile:
                  description: The security profile of all nodes, default or hardened. A change restarts atoll on one server at a time; pods keep running.
                  type: string
                  maxLength: 64
                registries:
                  description: Mirrors and credentials for image pulls, in the shape of registries.yaml.
                  type: object
                  properties:
                    mirrors:
                      description: By the registry in an image's name, or "*" for all others.
                      type: object
                      maxProperties: 100
                      additionalProperties:
                        type: object
                        properties:
                          endpoint:
                            description: URLs that are tried in order, before the registry itself.
                            type: array
                            maxItems: 10
                            items:
                              type: string
                              maxLength: 500
                              x-kubernetes-validations:
                                - rule: self.matches(r'^(https?://)?[^\s@?#/]+(/[^\s@?#]*)?$')
                                  message: must be like https://mirror.example.com:5000; credentials go under configs
                          rewrite:
                            description: 'A path to put before every image name, as "^(.*)$": "proxy/$1".'
                            type: object
                            maxProperties: 1
                            additionalProperties: {type: string, maxLength: 255}
                    configs:
                      description: By the host that is contacted, with its port.
                      type: object
                      maxProperties: 100
                      additionalProperties:
                        type: object
                        properties:
                          auth:
                            type: object
                            required: [secretRef]
                            properties:
                              secretRef:
                                description: A Secret in kube-system with username and password, auth, identity_token or .dockerconfigjson.
                                type: object
                                required: [name]
                                properties:
                                  name: {type: string, maxLength: 253, pattern: '^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$'}
                          tls:
                            type: object
                            properties:
                              secretRef:
                                description: A Secret in kube-system with ca.crt, or a client certificate in tls.crt and tls.key, or both.
                                type: object
                                required: [name]
                                properties:
                                  name: {type: string, maxLength: 253, pattern: '^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$'}
                              insecureSkipVerify:
                                description: Accepts any certificate from this host.
                                type: boolean
                certificateAuthorities:
                  description: PEM certificates that are trusted in addition to the host's, for image pulls, the hub, snapshot buckets and upgrade downloads.
                  type: array
                  maxItems: 16
                  items: {type: string, maxLength: 16384, pattern: '-----BEGIN CERTIFICATE-----'}
                dns:
                  description: Additions to the DNS that pods use. Nodes themselves keep the host's resolver.
                  type: object
                  properties:
                    hosts:
                      description: Names with fixed addresses.
                      type: array
                      maxItems: 500
                      items:
                        type: object
                        required: [ip, hostnames]
                        properties:
                          ip:
                            type: string
                            maxLength: 45
                            x-kubernetes-validations:
                              - {rule: isIP(self), message: must be an IP address}
                          hostnames:
                            type: array
                            minItems: 1
                            maxItems: 16
                            items:
                              type: string
                              maxLength: 253
                              x-kubernetes-validations:
                                - rule: self.matches(r'^\w[-.\w]*$')
                                  message: must be like printer.shop.example; a wildcard needs a template in the ConfigMap coredns-custom
                    forwarders:
                      description: DNS servers by zone. The zone "." replaces the servers of the host's resolv.conf.
                      type: array
                      maxItems: 64
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys: [zone]
                      items:
                        type: object
                        required: [zone, servers]
                        properties:
                          zone:
                            type: string
                            maxLength: 253
                            x-kubernetes-validations:
                              - rule: self.matches(r'^(\.|\w[-.\w]*)$')
                                message: must be like hq.example, which includes all names below it, or "." for every name
                          servers:
                            description: IP addresses, each with an optional port.
                            type: array
                            minItems: 1
                            maxItems: 15
                            items:
                              type: string
                              maxLength: 53
                              x-kubernetes-validations:
                                - rule: self.matches(r'^([0-9.]+(:[0-9]+)?|[0-9A-Fa-f]*:[0-9A-Fa-f:.]+|\[[0-9A-Fa-f:.]+\]:[0-9]+)$')
                                  message: must be an IP address with an optional port, not a name
                proxy:
                  description: The HTTP proxy for image pulls, the hub, snapshot buckets and upgrade downloads.
                  type: object
                  required: [url]
                  properties:
                    url:
                      description: Such as http://proxy.example.com:3128, without credentials.
                      type: string
                      maxLength: 300
                      x-kubernetes-validations:
                        - rule: self.matches('^https?://[^\\s@?#/]+/?$')
                          message: must be like http://proxy.example.com:3128; credentials go into the Secret that secretRef names
                    secretRef:
                      description: A Secret in kube-system with username and password.
                      type: object
                      required: [name]
                      properties:
                        name: {type: string, maxLength: 253, pattern: '^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$'}
                    noProxy:
                      description: Hosts, domains and CIDRs to reach directly. The site's own nodes, pods and Services always are.
                      type: array
                      maxItems: 100
                      items:
                        type: string
                        maxLength: 260
                        x-kubernetes-validations:
                          - rule: self.matches(r'^[^\s,]+$')
                            message: must be one host, domain or CIDR per entry
                ingress:
                  description: Settings of the built-in proxy for Ingresses and Gateways.
                  type: object
                  properties:
                    trustedProxies:
                      description: Addresses or CIDRs of front proxies whose X-Forwarded-For and X-Forwarded-Proto count. By default there are none.
                      type: array
                      maxItems: 64
                      items: {type: string, maxLength: 49}
                ntp:
                  type: object
                  properties:
                    servers:
                      description: Replace the host's servers and the gateway. Each is a name or an address, with an optional port.
                      type: array
                      maxItems: 8
                      items:
                        type: string
                        maxLength: 260
                        x-kubernetes-validations:
                          - rule: self.matches(r'^[-.:\[\]A-Za-z0-9_]+$')
                            message: must be a name or an IP address with an optional port, without options
                backups:
                  description: Turns on scheduled backups of replicated volumes, together with the site's snapshot.
                  type: object
                  required: [recipients]
                  properties:
                    recipients:
                      description: The owner's age public keys. Each of them opens the backups.
                      type: array
                      minItems: 1
                      maxItems: 8
                      items:
                        type: string
                        maxLength: 2048
                    destination:
                      description: The hub (the default), the bucket of --snapshot-s3, or the first directory of --snapshot-copy.
                      type: string
                      enum: [hub, s3, directory]
                    schedule:
                      description: Five fields as in cron, or an interval. The default is "@every 1h".
                      type: string
                      maxLength: 128
                    keep:
                      description: Which backups stay. Without this section, last is 24, daily is 7 and weekly is 4.
                      type: object
                      required: [last]
                      properties:
                        last: {description: The number of newest backups., type: integer, minimum: 1, maximum: 500}
                        daily: {description: The number of days whose last backup stays., type: integer, minimum: 0, maximum: 400}
                        weekly: {description: The number of weeks whose last backup stays., type: integer, minimum: 0, maximum: 400}
                    bytesPerSecond:
                      description: Limits the rate of backups and restores. The site's uplink budget applies as well.
                      type: integer
                      format: int64
                      minimum: 1000
                    verifyEvery:
                      description: How often the newest backup is downloaded and verified, such as 168h, or "never". The default is 720h.
                      type: string
                      maxLength: 32
                uplink:
                  description: How the site recognises its metered backup link, on which it pauses downloads, backups and logs. An entry of a list may be empty, or hold several items separated by commas.
                  type: object
                  properties:
                    meteredAddresses:
                      description: The addresses or CIDR ranges from which the hub sees the site on its backup link.
                      type: array
                      maxItems: 256
                      items: {type: string, maxLength: 1024}
                    mainAddresses:
                      description: The addresses or CIDR ranges from which the hub sees the site on its main link. If there are any, every other address is metered.
                      type: array
                      maxItems: 256
                      items: {type: string, maxLength: 1024}
                    meteredInterfaces:
                      description: The nodes' metered interfaces, as names or patterns such as wwan*.
                      type: array
                      maxItems: 256
                      items: {type: string, maxLength: 1024}
                    allow:
                      description: What continues on the backup link.
                      type: object
                      properties:
                        images: {description: Downloads of images and atoll binaries., type: boolean}
                        backups: {description: "Scheduled backups to the hub or a bucket, and copies of snapshots to a bucket.", type: boolean}
                        logs: {description: Logs of pods., type: boolean}
                mqtt:
                  description: The site's MQTT broker, which must speak MQTT 5, and the topics that are forwarded to the hub.
                  type: object
                  required: [url]
                  properties:
                    url: {description: "Such as mqtts://192.168.1.10:8883, or mqtt:// without TLS. Every server must reach it.", type: string, maxLength: 300}
                    serverName: {description: The name in the broker's certificate. The default is the host of the URL., type: string, maxLength: 253}
                    secretRef:
                      description: A Secret in kube-system with username and password, and with ca.crt unless the host trusts the broker's CA.
                      type: object
                      required: [name]
                      properties:
                        name: {type: string, maxLength: 253, pattern: '^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$'}
                    forward:
                      description: Forwards messages to the broker beside the hub.
                      type: object
                      required: [topics]
                      properties:
                        topics:
                          description: "Topic filters, such as sales/# or fridges/+/door."
                          type: array
                          minItems: 1
                          maxItems: 32
                          items: {type: string, maxLength: 256}
                        spoolBytes:
                          description: The disk space on each server for messages that have not been sent. The default is 268435456 (256 MiB).
                          type: integer
                          format: int64
                          minimum: 4194304
                          maximum: 4294967296
                        bytesPerDay:
                          description: What the site may send in a day, after compression. The default is 200000000.
                          type: integer
                          format: int64
                          minimum: 1000000
                          maximum: 1000000000000
                ups:
                  description: The UPS that feeds the site's nodes. On battery, changes wait; on low battery, pods stop until mains power returns.
                  type: object
                  required: [server, name]
                  properties:
                    server: {description: "The host of NUT's upsd, which every node must reach, with an optional port. The default port is 3493.", type: string, maxLength: 260}
                    name: {description: The name of the UPS in ups.conf., type: string, maxLength: 64}
                deviceClasses:
                  description: USB devices, serial ports, GPUs and other character devices that pods can claim. Each entry becomes a DeviceClass of the same name.
                  type: array
                  maxItems: 32
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [name]
                  items:
                    type: object
                    required: [name]
                    x-kubernetes-validations:
                      - rule: "(has(self.usb) ? 1 : 0) + (has(self.serialPort) ? 1 : 0) + (has(self.gpu) ? 1 : 0) + (has(self.characterDevice) ? 1 : 0) == 1"
                        message: "needs exactly one of usb, serialPort, gpu and characterDevice; any GPU is gpu: {}"
                    properties:
                      name: {description: "The name in claims, and of the directory /dev/atoll/NAME in containers.", type: string, maxLength: 50, pattern: '^[a-z]([-a-z0-9]*[a-z0-9])?$'}
                      node: {description: Limits the class to the node of this name., type: string, maxLength: 253, pattern: '^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$'}
                      usb:
                        description: USB devices by the IDs that lsusb prints. Hubs, disks and network adapters are refused.
                        type: object
                        required: [vendor, product]
                        properties:
                          vendor:
                            description: Four hexadecimal digits, in quotes.
                            type: string
                            maxLength: 16
                            x-kubernetes-validations:
                              - {rule: "self.matches('^[0-9a-fA-F]{4}$')", message: 'must be four hexadecimal digits in quotes, such as "0403"'}
                          product:
                            description: Four hexadecimal digits, in quotes.
                            type: string
                            maxLength: 16
                            x-kubernetes-validations:
                              - {rule: "self.matches('^[0-9a-fA-F]{4}$')", message: 'must be four hexadecimal digits in quotes, such as "6001"'}
                          serialNumber:
                            description: Selects one of several devices of a model. Write it in quotes.
                            type: string
                            maxLength: 126
                            x-kubernetes-validations:
                              - {rule: "self.matches('^[!-~]([ -~]*[!-~])?$')", message: must be printable ASCII without surrounding spaces; leave the field out to select every device of the model}
                      serialPort:
                        description: A built-in serial port. Set node too, unless every node's port has the same equipment.
                        type: object
                        required: [path]
                        properties:
                          path:
                            description: Such as /dev/ttyS1 or /dev/ttyAMA0.
                            type: string
                            maxLength: 32
                            x-kubernetes-validations:
                              - {rule: "self.matches('^/dev/tty[A-Za-z]+[0-9]+$')", message: must be a serial port such as /dev/ttyS1}
                              - {rule: "!self.matches('^/dev/tty(USB|ACM)')", message: "is a USB adapter, whose number can change; select the adapter with usb"}
                      gpu:
                        description: The render nodes of GPUs, which pods share.
                        type: object
                        properties:
                          vendor:
                            description: The PCI vendor in quotes, such as "8086" for Intel or "1002" for AMD. The default is any vendor.
                            type: string
                            maxLength: 16
                            x-kubernetes-validations:
                              - {rule: "self.matches('^[0-9a-fA-F]{4}$')", message: 'must be four hexadecimal digits in quotes, such as "8086"'}
                      characterDevice:
                        description: Character devices by path. The node's memory, disks, terminals, watchdog and TPM are refused.
                        type: object
                        required: [path]
                        properties:
                          path:
                            description: Such as /dev/kvm. With `*` at the end, each match is a device of the class.
                            type: string
                            maxLength: 64
                            x-kubernetes-validations:
                              - rule: "self.matches('^/dev(/[A-Za-z0-9][-A-Za-z0-9_.:]*)+(/?[*])?$')"
                                message: must be a path such as /dev/kvm or /dev/accel/*, with * only at the end, and not all of /dev
                          shared: {description: Lets any number of pods use a device at once. The default is one pod., type: boolean}
                trade:
                  description: What the site needs in order to trade.
                  type: object
                  properties:
                    servers:
                      description: How many servers the site is meant to have. The default is the number that it was installed with.
                      type: integer
                      minimum: 1
                      maximum: 9
                    checks:
                      description: Requests as a till makes them, to the virtual IP. The site cannot trade while one of them fails.
                      type: array
                      maxItems: 8
                      items:
                        type: object
                        required: [name, path]
                        properties:
                          name: {description: The name in the status and in alerts., type: string, maxLength: 40, pattern: '^[a-z0-9]([-a-z0-9]*[a-z0-9])?$'}
                          scheme: {description: "https, the default, or http.", type: string, maxLength: 16}
                          host: {description: The host name that tills send. It is not looked up. The default is the address itself., type: string, maxLength: 253}
                          port: {description: The default is that of the scheme., type: integer, minimum: 1, maximum: 65535}
                          method: {description: The default is GET., type: string, maxLength: 16}
                          path: {description: "The path, with an optional query.", type: string, maxLength: 1024}
                          headers:
                            description: Headers of the request.
                            type: object
                            maxProperties: 16
                            additionalProperties: {type: string, maxLength: 1024}
                          headersFrom:
                            description: A Secret in kube-system whose keys are further headers, such as Authorization.
                            type: object
                            required: [name]
                            properties:
                              name: {type: string, minLength: 1, maxLength: 253}
                          body: {description: The body of the request., type: string, maxLength: 8192}
                          status: {description: The status that passes. The default is any from 200 to 299., type: integer, minimum: 200, maximum: 599}
                          contains: {description: Text that the first MiB of the answer must contain., type: string, maxLength: 100}
                          timeoutSeconds: {description: The default is 5., type: integer, minimum: 1, maximum: 15}
                          periodAfterChangeSeconds:
                            description: The pause between two attempts while the site judges a release. The default is 1. Raise it for a costly check.
                            type: integer
                            minimum: 1
                            maximum: 10
                telemetry:
                  description: Turns on metrics and logs, which the site sends through its hub. An empty object takes the defaults.
                  type: object
                  properties:
                    audit:
                      description: Also sends the audit logs of the API servers and of shells, tunnels and reboots. Their spool takes up to a quarter of spoolBytes in addition.
                      type: boolean
                    intervalSeconds:
                      description: The time between two scrapes. The default is 60.
                      type: integer
                      minimum: 5
                      maximum: 120
                    spoolBytes:
                      description: The disk space on each node for data that has not been sent. The default is 268435456 (256 MiB).
                      type: integer
                      format: int64
                      minimum: 4194304
                      maximum: 4294967296
                    bytesPerDay:
                      description: What the whole site may send in a day. The default is 50000000.
                      type: integer
                      format: int64
                      minimum: 1000000
                      maximum: 1000000000000
            status:
              type: object
              default: {observedGeneration: 0} # so that kstatus calls a new object in progress until it has been validated
              properties:
                observedGeneration: {type: integer, format: int64}
                conditions:
                  type: array
                  items:
                    type: object
                    required: [type, status]
                    properties:
                      type: {type: string}
                      status: {type: string}
                      reason: {type: string}
                      message: {type: string}
                      lastTransitionTime: {type: string, format: date-time}
                      observedGeneration: {type: integer, format: int64}
---
# Servers validate the settings and publish the accepted ones, with their credentials, in one Secret.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: atoll:site-settings-controller
rules:
  - {apiGroups: [atoll.dev], resources: [sitesettings], verbs: [get, list, watch]}
  - {apiGroups: [atoll.dev], resources: [sitesettings/status], verbs: [update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: atoll:site-settings-controller
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "atoll:site-settings-controller"}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: User, name: "system:atoll-controller"}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: atoll:site-settings-controller
  namespace: kube-system
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [get, list, watch, create, update]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [coredns-custom], verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: atoll:site-settings-controller
  namespace: kube-system
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "atoll:site-settings-controller"}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: User, name: "system:atoll-controller"}
---
# Nodes read that Secret and no other.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: atoll:site-settings-reader
  namespace: kube-system
rules:
  - {apiGroups: [""], resources: [secrets], resourceNames: [atoll-site-settings], verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: atoll:site-settings-reader
  namespace: kube-system
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "atoll:site-settings-reader"}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: Group, name: "atoll:agents"}
