---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.21.0
  name: releases.fleet.atoll.dev
spec:
  group: fleet.atoll.dev
  names:
    categories:
    - fleet
    kind: Release
    listKind: ReleaseList
    plural: releases
    shortNames:
    - rel
    singular: release
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.shortCommit
      name: Commit
      type: string
    - jsonPath: .spec.author
      name: Author
      type: string
    - jsonPath: .spec.title
      name: Message
      type: string
    - jsonPath: .status.sites
      name: Sites
      type: integer
    - jsonPath: .status.active
      name: Active
      type: integer
    - jsonPath: .status.failed
      name: Failed
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Release is an accepted commit, rendered. It never changes.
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
            description: Spec is the commit and what was made of it.
            properties:
              ancestors:
                description: Ancestors are the commits that arrived with the pushed
                  or pulled one, and so have no release of their own.
                items:
                  maxLength: 40
                  type: string
                maxItems: 250
                type: array
              apps:
                description: Apps are all apps of the release.
                items:
                  description: ReleaseApp is an app in a release.
                  properties:
                    name:
                      description: Name of the app.
                      type: string
                    team:
                      description: Team owns the app. The platform's apps have none.
                      type: string
                    variants:
                      description: Variants are its distinct renderings.
                      items:
                        description: Variant is one distinct rendering of an app.
                        properties:
                          digest:
                            description: Digest of the bundle, sha256:HEX.
                            type: string
                          objects:
                            description: Objects is how many objects the bundle has.
                            type: integer
                          sites:
                            description: Sites is how many get this one.
                            type: integer
                          sizeBytes:
                            description: SizeBytes is how much a site fetches.
                            format: int64
                            type: integer
                        required:
                        - digest
                        - sites
                        - sizeBytes
                        type: object
                      maxItems: 1000
                      type: array
                  required:
                  - name
                  type: object
                maxItems: 2000
                type: array
              author:
                description: Author of the commit.
                maxLength: 512
                type: string
              commit:
                description: Commit is the hash of the commit, or the checksum of
                  the archive.
                pattern: ^[0-9a-f]{40}([0-9a-f]{24})?$
                type: string
              commits:
                description: |-
                  Commits are set in a fleet with teams. Commit is then the one that the hub composed of these, and ShortCommit,
                  Author, Title and Message describe the one that was pushed.
                items:
                  description: SourceCommit is one repository's commit in a release.
                  properties:
                    commit:
                      description: Commit is the hash in that repository.
                      type: string
                    source:
                      description: Source is fleet, or the name of a team.
                      type: string
                  required:
                  - commit
                  - source
                  type: object
                maxItems: 256
                type: array
              committedAt:
                description: CommittedAt is the time in the commit.
                format: date-time
                type: string
              message:
                description: Message of the commit.
                maxLength: 16384
                type: string
              number:
                description: Number counts releases up; the name is made of it.
                format: int64
                minimum: 1
                type: integer
              pushedBy:
                description: PushedBy is the user whose push was accepted.
                maxLength: 512
                type: string
              ref:
                description: Ref is the branch.
                type: string
              shortCommit:
                description: ShortCommit is its beginning, for people.
                type: string
              signedBy:
                description: SignedBy names the key that signed the commit, if the
                  source required signatures.
                maxLength: 512
                type: string
              source:
                description: Source is where the commit came from.
                type: string
              title:
                description: Title is the first line of the message.
                maxLength: 512
                type: string
            required:
            - commit
            - number
            - source
            type: object
            x-kubernetes-validations:
            - message: a release does not change
              rule: self == oldSelf
          status:
            description: Status counts the sites that run it.
            properties:
              active:
                description: Active is how many of them do.
                type: integer
              away:
                description: Away is how many of Sites cannot be reached now.
                type: integer
              failed:
                description: Failed is how many say that an app of it fails.
                type: integer
              sites:
                description: Sites is how many are to run this release.
                type: integer
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
