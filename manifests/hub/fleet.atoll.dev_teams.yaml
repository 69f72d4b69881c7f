---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.21.0
  name: teams.fleet.atoll.dev
spec:
  group: fleet.atoll.dev
  names:
    categories:
    - fleet
    kind: Team
    listKind: TeamList
    plural: teams
    singular: team
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.namespaces
      name: Namespaces
      type: string
    - jsonPath: .spec.sites
      name: Sites
      type: string
    - jsonPath: .status.apps
      name: Apps
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Team shows what fleet.yaml gives to a team. The hub writes it
          with every release; editing it changes nothing at sites.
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
            description: Spec is the team's entry in fleet.yaml.
            properties:
              hosts:
                description: Hosts are the names that the team's Ingresses and routes
                  may serve. *.example.com allows every name below it.
                items:
                  type: string
                type: array
              kinds:
                description: Kinds are the namespaced custom kinds that the team may
                  use, by the names of their CustomResourceDefinitions.
                items:
                  type: string
                type: array
              lan:
                description: 'LAN lists what the team''s pods may reach on private
                  networks and the nodes: an address, a subnet or any, with an optional
                  :PORT.'
                items:
                  type: string
                type: array
              namespaces:
                description: Namespaces belong to this team alone.
                items:
                  type: string
                type: array
              ports:
                description: Ports are those that the team's Services may publish
                  on the LAN.
                items:
                  format: int32
                  type: integer
                type: array
              quota:
                additionalProperties:
                  type: string
                description: Quota is the ResourceQuota of each of the namespaces.
                type: object
              sites:
                description: 'Sites is a label selector, as kubectl takes it, of the
                  sites where the team''s apps may run. Empty: all sites.'
                type: string
              variables:
                description: Variables are those of sites and groups that the team's
                  apps may read.
                items:
                  type: string
                type: array
            required:
            - namespaces
            type: object
          status:
            description: Status is what the newest release has of the team.
            properties:
              apps:
                description: Apps are the names of the team's apps.
                items:
                  type: string
                type: array
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources: {}
