---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.21.0
  name: receivers.fleet.atoll.dev
spec:
  group: fleet.atoll.dev
  names:
    kind: Receiver
    listKind: ReceiverList
    plural: receivers
    singular: receiver
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.state
      name: State
      type: string
    - jsonPath: .status.queued
      name: Queued
      type: integer
    - jsonPath: .status.deliveredAt
      name: Delivered
      type: date
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.message
      name: Message
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'Receiver is a destination for the hub''s alerts: a webhook or
          an Alertmanager. Its credentials are in a Secret.'
        properties:
          apiVersion:
            description: |-
              APIVersion defines the versioned schema of this representation of an object.
              Servers should convert recognized schemas to the latest internal value, and
              may reject unrecognized values.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#resources
            type: string
          kind:
            description: |-
              Kind is a string value representing the REST resource this object represents.
              Servers may infer this from the endpoint the client submits requests to.
              Cannot be updated.
              In CamelCase.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#types-kinds
            type: string
          metadata:
            type: object
          spec:
            description: Spec says which alerts go where.
            properties:
              alertmanager:
                description: Alertmanager posts alerts to the v2 API of a Prometheus
                  Alertmanager.
                properties:
                  url:
                    description: URL is the base address, such as http://alertmanager.example:9093.
                      It may be in the Secret's `url` instead.
                    maxLength: 2048
                    type: string
                type: object
              alerts:
                description: Alerts limits the alerts to these types; all types when
                  empty.
                items:
                  enum:
                  - CannotTrade
                  - TradeAtRisk
                  - NodeDown
                  - SiteLost
                  - AppFailing
                  - AppWarning
                  - RolloutHalted
                  - RolloutAwaitingApproval
                  - RunHalted
                  - HostUpdateHalted
                  - DiskFilling
                  - DiskFailing
                  - DataUnencrypted
                  - VolumeDegraded
                  - BackupOverdue
                  - UplinkMetered
                  - DeviceAlarm
                  - DeviceFailing
                  - CertificateOverdue
                  - CertificateExpiring
                  - ReceiverFailing
                  - RegionLost
                  - RegionFailing
                  - SourceFailing
                  type: string
                maxItems: 32
                type: array
              secretRef:
                description: |-
                  SecretRef names a Secret of type fleet.atoll.dev/receiver in namespace atoll-fleet, with any of `url`,
                  `signingSecret`, `token`, `username`, `password` and `ca.crt`. The default is receiver-NAME, which need not exist.
                maxLength: 253
                type: string
              selector:
                description: |-
                  Selector limits the alerts to those about sites with these labels. Alerts about rollouts and the hub go only to
                  receivers without a selector.
                properties:
                  matchExpressions:
                    description: matchExpressions is a list of label selector requirements.
                      The requirements are ANDed.
                    items:
                      description: |-
                        A label selector requirement is a selector that contains values, a key, and an operator that
                        relates the key and values.
                      properties:
                        key:
                          description: key is the label key that the selector applies
                            to.
                          type: string
                        operator:
                          description: |-
                            operator represents a key's relationship to a set of values.
                            Valid operators are In, NotIn, Exists and DoesNotExist.
                          type: string
                        values:
                          description: |-
                            values is an array of string values. If the operator is In or NotIn,
                            the values array must be non-empty. If the operator is Exists or DoesNotExist,
                            the values array must be empty. This array is replaced during a strategic
                            merge patch.
                          items:
                            type: string
                          type: array
                          x-kubernetes-list-type: atomic
                      required:
                      - key
                      - operator
                      type: object
                    type: array
                    x-kubernetes-list-type: atomic
                  matchLabels:
                    additionalProperties:
                      type: string
                    description: |-
                      matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                      map is equivalent to an element of matchExpressions, whose key field is "key", the
                      operator is "In", and the values array contains only "value". The requirements are ANDed.
                    type: object
                type: object
                x-kubernetes-map-type: atomic
              team:
                description: Team limits the alerts to those about one team's apps,
                  rollouts and source.
                maxLength: 40
                type: string
              webhook:
                description: Webhook posts one signed JSON message when an alert fires,
                  changes or is resolved.
                properties:
                  format:
                    default: Full
                    description: Format is Full (the alert's fields and a `text`)
                      or Text (only `text`, for endpoints that refuse other fields).
                    enum:
                    - Full
                    - Text
                    type: string
                  url:
                    description: URL of the endpoint. Leave it out and put it in the
                      Secret's `url` if it is a credential, as chat webhooks are.
                    maxLength: 2048
                    type: string
                type: object
            type: object
            x-kubernetes-validations:
            - message: set either webhook or alertmanager; create a second Receiver
                to use both
              rule: has(self.webhook) != has(self.alertmanager)
          status:
            description: Status says whether deliveries succeed.
            properties:
              deliveredAt:
                description: DeliveredAt is when the receiver last accepted a message.
                format: date-time
                type: string
              dropped:
                description: |-
                  Dropped counts the messages about resolved alerts that were given up, because the queue was full or the receiver
                  rejected them.
                type: integer
              failingSince:
                description: FailingSince is when the present run of failures began.
                format: date-time
                type: string
              failures:
                description: Failures counts the failed attempts since then.
                type: integer
              message:
                description: Message is the cause while the state is Failing, with
                  a remedy.
                type: string
              queued:
                description: Queued counts the messages that wait for delivery.
                type: integer
              state:
                description: State is Untested, Ready or Failing.
                type: string
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
