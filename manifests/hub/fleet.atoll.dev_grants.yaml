---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.21.0
  name: grants.fleet.atoll.dev
spec:
  group: fleet.atoll.dev
  names:
    categories:
    - fleet
    kind: Grant
    listKind: GrantList
    plural: grants
    singular: grant
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.role
      name: Role
      type: string
    - jsonPath: .spec.subjects[*].name
      name: Subjects
      type: string
    - jsonPath: .spec.selector
      name: Sites
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: |-
          Grant gives people a role at some sites: in the API and the dashboard of the hub, and on the sites themselves. Who has a grant is bound by
          what grants say; who has none is judged by RBAC alone.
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
            description: Spec says who may what where.
            properties:
              role:
                description: Role is viewer (look), operator (look, change sites,
                  steer rollouts) or admin (all of it, and make and remove sites).
                enum:
                - viewer
                - operator
                - admin
                type: string
              selector:
                description: Selector chooses sites by their labels; every site when
                  it is absent.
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
              sessions:
                description: 'Sessions are further rights at those sites, which no
                  role includes: shell, tunnel, reboot, recover, restore, and replay
                  of other users'' shells.'
                items:
                  enum:
                  - shell
                  - tunnel
                  - reboot
                  - recover
                  - restore
                  - replay
                  type: string
                maxItems: 6
                type: array
                x-kubernetes-list-type: set
              subjects:
                description: Subjects are users and groups as the hub names them.
                items:
                  description: Subject is a user or a group.
                  properties:
                    kind:
                      description: Kind is User or Group.
                      enum:
                      - User
                      - Group
                      type: string
                    name:
                      description: Name of the user or group.
                      maxLength: 253
                      minLength: 1
                      type: string
                  required:
                  - kind
                  - name
                  type: object
                maxItems: 256
                minItems: 1
                type: array
            required:
            - role
            - subjects
            type: object
            x-kubernetes-validations:
            - message: shell needs the role admin
              rule: '!has(self.sessions) || self.role == ''admin'' || !(''shell''
                in self.sessions)'
            - message: tunnel and reboot need the role operator or admin
              rule: '!has(self.sessions) || self.role != ''viewer'' || self.sessions.all(s,
                s in [''replay'', ''restore''])'
            - message: recover needs the role admin
              rule: '!has(self.sessions) || self.role == ''admin'' || !(''recover''
                in self.sessions)'
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources: {}
