---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.21.0
  name: windows.fleet.atoll.dev
spec:
  group: fleet.atoll.dev
  names:
    categories:
    - fleet
    kind: Window
    listKind: WindowList
    plural: windows
    singular: window
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.kind
      name: Kind
      type: string
    - jsonPath: .spec.days
      name: Days
      type: string
    - jsonPath: .spec.from
      name: From
      type: string
    - jsonPath: .spec.to
      name: To
      type: string
    - jsonPath: .spec.firstDay
      name: First day
      type: string
    - jsonPath: .spec.lastDay
      name: Last day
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
        description: Window says when sites may change, in their own time; or, as
          a freeze, when they may not.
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
            description: Spec is the rule.
            properties:
              approvalTTL:
                description: |-
                  ApprovalTTL is how long after its last contact with the hub a selected site may still activate a staged release.
                  The shortest among a site's rules applies; without any, it is 168h.
                type: string
                x-kubernetes-validations:
                - message: approvalTTL is a time from 1m to 2160h
                  rule: duration(self) >= duration('1m') && duration(self) <= duration('2160h')
              apps:
                description: Apps limits the rule to these apps. A team's app is written
                  `TEAM/APP`, and all of a team's apps `TEAM/*`.
                items:
                  type: string
                maxItems: 50
                minItems: 1
                type: array
              days:
                description: Days of the week on which the window opens; every day
                  when empty.
                items:
                  enum:
                  - Mon
                  - Tue
                  - Wed
                  - Thu
                  - Fri
                  - Sat
                  - Sun
                  type: string
                maxItems: 7
                type: array
              exceptApps:
                description: ExceptApps exempts these apps from the rule. The names
                  are written as in Apps.
                items:
                  type: string
                maxItems: 50
                type: array
              firstDay:
                description: FirstDay is the first date for which the rule holds,
                  YYYY-MM-DD, in the site's time.
                pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}$
                type: string
              from:
                description: From is when it begins, HH:MM in the site's time. A window
                  may pass midnight.
                pattern: ^([01][0-9]|2[0-3]):[0-5][0-9]$
                type: string
              kind:
                default: Window
                description: Kind is Window, when sites may change, or Freeze, when
                  they may not.
                enum:
                - Window
                - Freeze
                type: string
              lastDay:
                description: LastDay is the last date, YYYY-MM-DD, in the site's time.
                pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}$
                type: string
              selector:
                description: Selector chooses the sites that it is for; all when it
                  is absent.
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
              to:
                description: To is when it ends, HH:MM in the site's time.
                pattern: ^([01][0-9]|2[0-3]):[0-5][0-9]$
                type: string
            required:
            - kind
            type: object
            x-kubernetes-validations:
            - message: a window needs from and to
              rule: self.kind != 'Window' || (has(self.from) && has(self.to))
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources: {}
