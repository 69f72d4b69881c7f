---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.21.0
  name: sources.fleet.atoll.dev
spec:
  group: fleet.atoll.dev
  names:
    categories:
    - fleet
    kind: Source
    listKind: SourceList
    plural: sources
    singular: source
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.url
      name: URL
      type: string
    - jsonPath: .spec.branch
      name: Branch
      type: string
    - jsonPath: .status.commit
      name: Commit
      type: string
    - jsonPath: .status.state
      name: State
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.message
      name: Message
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'Source is where manifests come from: a repository that the hub
          hosts, or one that it pulls.'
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
            description: Spec is where the source is, and how it is read.
            properties:
              branch:
                default: main
                description: Branch whose commits become releases.
                maxLength: 255
                type: string
              checksum:
                description: Checksum of an archive, sha256:HEX.
                pattern: ^$|^sha256:[0-9a-f]{64}$
                type: string
              commitStatus:
                description: CommitStatus makes the hub post the outcome of each pulled
                  commit to the Git host.
                properties:
                  apiURL:
                    description: APIURL is the root of the host's API, such as https://example.com/gitlab/api/v4.
                      By default it follows from url.
                    maxLength: 2048
                    type: string
                    x-kubernetes-validations:
                    - message: write an https URL without a login or a query
                      rule: self.matches('^https://[^/@?# ]+(/[^?# ]*)?$')
                  context:
                    description: Context is the name of the status at the Git host;
                      atoll/SOURCE by default.
                    maxLength: 100
                    type: string
                  provider:
                    description: Provider is the software of the Git host.
                    enum:
                    - GitHub
                    - GitLab
                    - Gitea
                    - Forgejo
                    type: string
                  secretRef:
                    description: |-
                      SecretRef names a Secret of namespace atoll-fleet with an API token as `password`, and optionally `ca.crt`. The
                      default is the source's secretRef.
                    maxLength: 253
                    type: string
                required:
                - provider
                type: object
              interval:
                description: Interval between fetches; the hub adds jitter. A webhook
                  makes the next one happen at once.
                type: string
                x-kubernetes-validations:
                - message: an interval is a time such as 90s or 5m
                  rule: duration(self) >= duration('0s')
              maxBytes:
                description: MaxBytes bounds what is fetched.
                format: int64
                minimum: 0
                type: integer
              path:
                description: Path is the directory of the repository that is the fleet;
                  the root when empty.
                maxLength: 1024
                type: string
              secretRef:
                description: SecretRef names a Secret of namespace atoll-fleet with
                  `username`, `password`, or `identity` (ssh key) and `known_hosts`;
                  `ca.crt` for https.
                type: string
              suspend:
                description: Suspend stops fetching and refuses pushes.
                type: boolean
              type:
                default: Hosted
                description: Type is Hosted (pushed to the hub), Git (pulled) or Archive
                  (fetched, with a checksum).
                enum:
                - Hosted
                - Git
                - Archive
                type: string
              unblockedAt:
                description: |-
                  UnblockedAt accepts the loss of releases after a restore of the hub. This source's next commit may then revert
                  any owner's changes that reached sites between the backup and this time. `atoll fleet source unblock` sets it.
                format: date-time
                type: string
              url:
                description: URL of a repository (https, ssh) or of an archive.
                maxLength: 2048
                type: string
              verify:
                description: Verify requires each new head of the branch to be signed,
                  and to descend from the previous head.
                properties:
                  secretRef:
                    description: SecretRef names a Secret of namespace atoll-fleet.
                      Each entry is a file of SSH or armored OpenPGP public keys.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - secretRef
                type: object
              webhookSecretRef:
                description: WebhookSecretRef names a Secret of namespace atoll-fleet
                  with `token`, for signed webhooks.
                type: string
            required:
            - type
            type: object
            x-kubernetes-validations:
            - message: an archive needs a checksum
              rule: self.type != 'Archive' || (has(self.checksum) && size(self.checksum)
                > 0)
            - message: a source that is pulled needs a url
              rule: self.type == 'Hosted' || (has(self.url) && size(self.url) > 0)
            - message: 'a hosted source has no url: it is pushed to'
              rule: self.type != 'Hosted' || !has(self.url) || size(self.url) == 0
            - message: 'an archive has no commit signature: remove verify'
              rule: self.type != 'Archive' || !has(self.verify)
            - message: 'only a source of type Git has a host for commit statuses:
                remove commitStatus'
              rule: self.type == 'Git' || !has(self.commitStatus)
          status:
            description: Status is what it gave last.
            properties:
              commit:
                description: Commit is the newest one that was accepted.
                type: string
              commitStatus:
                description: CommitStatus records the statuses for the Git host.
                properties:
                  commits:
                    description: Commits are the recent and the unfinished ones, newest
                      first.
                    items:
                      description: ReportedCommit is the status of one commit.
                      properties:
                        commit:
                          description: Commit is the hash.
                          type: string
                        delivery:
                          description: Delivery is Pending, Posted, or Rejected if
                            the host has refused this commit but accepted a newer
                            one.
                          type: string
                        description:
                          description: Description is the text of the status.
                          type: string
                        final:
                          description: Final is set when the state can no longer change.
                          type: boolean
                        pipeline:
                          description: Pipeline is the ID of the GitLab pipeline that
                            holds the status.
                          format: int64
                          type: integer
                        release:
                          description: Release was made of the commit.
                          type: string
                        rollout:
                          description: Rollout decides the state. The status links
                            to this rollout.
                          type: string
                        state:
                          description: State is Refused, RollingOut, Halted, Failed,
                            Undone, Replaced or Done.
                          type: string
                      required:
                      - commit
                      - delivery
                      - description
                      - state
                      type: object
                    type: array
                  lastRelease:
                    description: LastRelease is the number of the source's newest
                      release that the report has taken in.
                    format: int64
                    type: integer
                  message:
                    description: Message says why posting fails.
                    type: string
                  target:
                    description: Target is the URL and the context of the statuses.
                      A new target starts a new report.
                    type: string
                type: object
              fetchedAt:
                description: FetchedAt is when the hub looked last; sources that are
                  pushed to have none.
                format: date-time
                type: string
              message:
                description: Message says why the source failed, or is not released.
                type: string
              refused:
                description: Refused is the last pushed or pulled commit, if the hub
                  did not accept it.
                properties:
                  ancestors:
                    description: Ancestors are the commits that arrived with it, up
                      to 250.
                    items:
                      type: string
                    type: array
                  commit:
                    description: Commit is its hash.
                    type: string
                  reason:
                    description: Reason says what is wrong.
                    type: string
                required:
                - commit
                - reason
                type: object
              release:
                description: Release was made of that commit.
                type: string
              signedBy:
                description: SignedBy names the key that signed the branch's head,
                  if the source requires signatures.
                type: string
              state:
                description: State is Ready, Failed, or NotReleased for sources that
                  sites do not run.
                type: string
              withheld:
                description: Withheld is the last pulled commit that the hub left
                  out because it holds a secret.
                properties:
                  ancestors:
                    description: Ancestors are the commits that arrived with it, up
                      to 250.
                    items:
                      type: string
                    type: array
                  commit:
                    description: Commit is its hash.
                    type: string
                  reason:
                    description: Reason says what is wrong.
                    type: string
                required:
                - commit
                - reason
                type: object
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
