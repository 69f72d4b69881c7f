---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.21.0
  name: teamgrants.fleet.atoll.dev
spec:
  group: fleet.atoll.dev
  names:
    categories:
    - fleet
    kind: TeamGrant
    listKind: TeamGrantList
    plural: teamgrants
    singular: teamgrant
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.team
      name: Team
      type: string
    - jsonPath: .spec.role
      name: Role
      type: string
    - jsonPath: .spec.subjects[*].name
      name: Subjects
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: |-
          TeamGrant gives users a role for one team's repository, apps and namespaces. It is not a field of Grant, because a
          hub that did not know the field would read the grant as one for all apps.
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
            description: Spec names the users, the team and the role.
            properties:
              role:
                description: Role is viewer (look and clone) or operator (also push,
                  steer the team's rollouts and operate its pods).
                enum:
                - viewer
                - operator
                type: string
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
              team:
                description: Team is a name under teams in fleet.yaml.
                maxLength: 40
                pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                type: string
            required:
            - role
            - subjects
            - team
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources: {}
