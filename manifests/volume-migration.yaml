# The order to move the claims that are local only by default. The leader carries it out (pkg/volume/migrate/order).
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: volumemigrations.atoll.dev
spec:
  group: atoll.dev
  scope: Cluster
  names: {kind: VolumeMigration, listKind: VolumeMigrationList, plural: volumemigrations, singular: volumemigration}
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
          description: VolumeMigration moves the site's claims that are local only by default to replicated volumes, once. `atoll fleet volume migrate` writes it.
          type: object
          required: [spec]
          x-kubernetes-validations:
            - {rule: self.metadata.name == 'atoll', message: "there is one VolumeMigration, and its name is atoll"}
          properties:
            spec:
              type: object
              required: [orderedAt]
              properties:
                orderedAt:
                  description: When the order was given. Another value repeats it, also for claims that have failed to move.
                  type: string
                  format: date-time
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
                moving:
                  description: The claim whose turn it is, its local volume, the generation that chose it, and whether one of its pods was ready then.
                  type: object
                  required: [namespace, claim, volume, generation]
                  properties:
                    namespace: {type: string}
                    claim: {type: string}
                    volume: {type: string}
                    generation: {type: integer, format: int64}
                    wasReady: {type: boolean}
