# The version of atoll that the boxes of a site are to run. The server that leads carries it out (pkg/upgrade/rolling); docs/fleet/upgrade.md shows one.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: clusterversions.atoll.dev
spec:
  group: atoll.dev
  scope: Cluster
  names: {kind: ClusterVersion, listKind: ClusterVersionList, plural: clusterversions, singular: clusterversion}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: Version, type: string, jsonPath: .spec.version}
        - {name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}
        - {name: Status, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].message'}
      schema:
        openAPIV3Schema:
          description: ClusterVersion says which version of atoll the nodes of this site are to run.
          type: object
          required: [spec]
          x-kubernetes-validations:
            - {rule: self.metadata.name == 'atoll', message: "there is one ClusterVersion, and its name is atoll"}
          properties:
            spec:
              type: object
              required: [version, programs]
              properties:
                version:
                  description: What the binary says of itself, such as v0.4.0.
                  type: string
                  minLength: 1
                  maxLength: 100
                programs:
                  description: The files of the release, for each processor that nodes have.
                  type: object
                  minProperties: 1
                  properties:
                    amd64:
                      type: object
                      required: [sha256]
                      properties:
                        sha256: {type: string, pattern: "^[0-9a-f]{64}$"}
                        url: {description: "Where the file is; without it, the hub has it.", type: string, maxLength: 2000, pattern: "^https://"}
                    arm64:
                      type: object
                      required: [sha256]
                      properties:
                        sha256: {type: string, pattern: "^[0-9a-f]{64}$"}
                        url: {description: "Where the file is; without it, the hub has it.", type: string, maxLength: 2000, pattern: "^https://"}
            status:
              type: object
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
                saved:
                  description: For which generation the site was saved, and when, before its first server was touched, and whether it had its hub then.
                  type: object
                  required: [generation]
                  properties:
                    generation: {type: integer, format: int64}
                    time: {type: string, format: date-time}
                    hub: {type: boolean}
                servers:
                  description: The nodes that were servers when this was last carried out. One that joins later is brought to the same version.
                  type: array
                  items: {type: string}
                programs:
                  description: The files that were wanted last, and the binaries that they unpack to.
                  type: array
                  items:
                    type: object
                    required: [sha256, runs]
                    properties:
                      sha256: {type: string}
                      runs: {type: string}
