---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.21.0
  name: rollouts.fleet.atoll.dev
spec:
  group: fleet.atoll.dev
  names:
    categories:
    - fleet
    kind: Rollout
    listKind: RolloutList
    plural: rollouts
    shortNames:
    - ro
    singular: rollout
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.release
      name: Release
      type: string
    - jsonPath: .status.state
      name: State
      type: string
    - jsonPath: .status.wave
      name: Wave
      type: integer
    - jsonPath: .status.totals.sites
      name: Sites
      type: integer
    - jsonPath: .status.totals.healthy
      name: Healthy
      type: integer
    - jsonPath: .status.failures
      name: Failed
      type: integer
    - jsonPath: .status.message
      name: Message
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: |-
          Rollout is a change of some apps on its way to sites, in waves. The hub makes one for each release, and further ones for changed apps that have a strategy of
          their own; people steer it by changing hold, promote and undo, with a reason.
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
            description: Spec is the plan, and how people steer it.
            properties:
              apps:
                description: Apps that this rollout changes. Without apps, it only
                  gives sites the release's name.
                items:
                  type: string
                maxItems: 2000
                type: array
              atOnce:
                description: AtOnce bounds how many sites change at a time in waves
                  that do not say; 0 is no bound.
                minimum: 0
                type: integer
              canaries:
                description: |-
                  Canaries is how many connected sites must be healthy with the release before the others get it. The hub sets it
                  in a large fleet without waves.
                minimum: 0
                type: integer
              halt:
                description: Halt stops the rollout when too much goes wrong.
                properties:
                  failedPercent:
                    description: FailedPercent of the sites that answered, of a wave
                      or of the rollout.
                    maximum: 100
                    minimum: 0
                    type: integer
                  failures:
                    description: Failures of the whole rollout.
                    minimum: 0
                    type: integer
                  minSites:
                    description: MinSites that must have answered before the percentage
                      counts. At the end of a wave it counts whatever their number.
                    minimum: 0
                    type: integer
                type: object
              hold:
                description: Hold keeps the release from every site that has not activated
                  it. The hub sets it when it halts a rollout; taking it away resumes.
                type: boolean
              ignoreVerdict:
                description: 'IgnoreVerdict is set for planned downtime: a site that
                  cannot trade has not failed by that.'
                type: boolean
              override:
                description: |-
                  Override lets sites activate the release outside their windows, in freezes, and despite their own holds. Waves
                  still apply. Setting it takes the admin role and a reason.
                type: boolean
              progressDeadline:
                description: ProgressDeadline is how long a site may take to become
                  healthy.
                type: string
              promote:
                description: Promote is how many waves a person has let pass, whatever
                  they wait for.
                maximum: 65
                minimum: 0
                type: integer
              reason:
                description: Reason is why somebody changed hold, promote or undo
                  last.
                maxLength: 1024
                type: string
              release:
                description: Release that is rolled out.
                maxLength: 253
                type: string
                x-kubernetes-validations:
                - message: a rollout is of one release; make another for another
                  rule: self == oldSelf
              retries:
                additionalProperties:
                  format: date-time
                  type: string
                description: |-
                  Retries asks sites that have rolled the release back to try once more. A key is a site, or "*" for all such
                  sites. Any new value is a request, and the hub replaces that value with its own time. A hold, a new halt or an
                  undo removes the requests.
                maxProperties: 5001
                type: object
              undo:
                description: Undo is the release that all sites of this rollout go
                  back to, at once.
                maxLength: 253
                type: string
              waves:
                description: Waves in order. Sites that no wave takes are the last
                  one. Without waves every site gets the release at once.
                items:
                  description: Wave is a step of a rollout. It takes sites by cohort
                    or selector, all of them or a part; of those that no wave before
                    has taken.
                  properties:
                    approval:
                      description: Approval keeps the next wave waiting for a person.
                      type: boolean
                    atOnce:
                      description: AtOnce bounds how many sites change at a time;
                        0 is that of the rollout.
                      minimum: 0
                      type: integer
                    bake:
                      description: Bake is how long the wave's sites must be well
                        before the next wave.
                      type: string
                    cohort:
                      description: Cohort names the sites of this wave.
                      maxLength: 63
                      type: string
                    count:
                      description: Count of sites.
                      minimum: 0
                      type: integer
                    name:
                      description: Name of the wave, for people.
                      maxLength: 63
                      type: string
                    percent:
                      description: Percent of the sites that cohort or selector choose;
                        without either, of all sites of the rollout, those of the
                        waves before counted.
                      maximum: 100
                      minimum: 0
                      type: integer
                    selector:
                      description: Selector chooses the sites of this wave by their
                        labels.
                      properties:
                        matchExpressions:
                          description: matchExpressions is a list of label selector
                            requirements. The requirements are ANDed.
                          items:
                            description: |-
                              A label selector requirement is a selector that contains values, a key, and an operator that
                              relates the key and values.
                            properties:
                              key:
                                description: key is the label key that the selector
                                  applies to.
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
                  type: object
                  x-kubernetes-validations:
                  - message: a wave is a cohort or a selector, not both
                    rule: '!(has(self.cohort) && has(self.selector))'
                  - message: a wave has a count or a percentage, not both
                    rule: '!(has(self.percent) && self.percent > 0 && has(self.count)
                      && self.count > 0)'
                maxItems: 64
                type: array
            required:
            - release
            type: object
          status:
            description: Status tells how far it is.
            properties:
              by:
                description: By is who steered it last.
                type: string
              failedApps:
                description: FailedApps are the apps that a halt is about. The halt
                  ends when all of them are replaced.
                items:
                  type: string
                type: array
              failures:
                description: Failures is how many there are.
                type: integer
              forgiven:
                description: Forgiven failures were there when a person resumed; they
                  do not halt again.
                type: integer
              haltAt:
                description: HaltAt is the number of failures that would halt the
                  rollout now; 0 is none.
                type: integer
              later:
                description: Later are sites that were not there when the rollout
                  began, or had nothing to change.
                properties:
                  changing:
                    description: Changing have been told and are not settled.
                    type: integer
                  failed:
                    description: Failed run the release and are not well with it.
                    type: integer
                  healthy:
                    description: Healthy run the release and are well.
                    type: integer
                  postponed:
                    description: 'Postponed are not waited for: they are on hold,
                      have missed their window, or have none within a week.'
                    type: integer
                  rolledBack:
                    description: RolledBack have gone back by themselves.
                    type: integer
                  sites:
                    description: Sites is how many there are in all.
                    type: integer
                  staged:
                    description: Staged have the release on their nodes and wait for
                      their window or their turn.
                    type: integer
                  staging:
                    description: Staging are downloading the release while the previous
                      one runs.
                    type: integer
                  unreachable:
                    description: Unreachable are away and not known to have settled.
                    type: integer
                  waiting:
                    description: Waiting can be reached and have not been told.
                    type: integer
                type: object
              message:
                description: Message says in a sentence why it is in this state.
                type: string
              peakHealthy:
                description: PeakHealthy is the largest number of sites that were
                  healthy at one time with what this rollout changes.
                type: integer
              previous:
                description: Previous is the release that was approved before.
                type: string
              replaced:
                additionalProperties:
                  type: string
                description: Replaced names, for each app that has changed again,
                  the rollout that took the app over.
                type: object
              restarted:
                description: Restarted is the last release that edited the waves,
                  after which the rollout began again.
                type: string
              retry:
                description: Retry says how far the sites in spec.retries are.
                type: string
              since:
                description: Since is when the state began.
                format: date-time
                type: string
              state:
                description: State is Waiting, Running, Baking, AwaitingApproval,
                  Held, Halted, Done, Superseded or Undone.
                type: string
              totals:
                description: Totals are those sites and the ones of all waves.
                properties:
                  changing:
                    description: Changing have been told and are not settled.
                    type: integer
                  failed:
                    description: Failed run the release and are not well with it.
                    type: integer
                  healthy:
                    description: Healthy run the release and are well.
                    type: integer
                  postponed:
                    description: 'Postponed are not waited for: they are on hold,
                      have missed their window, or have none within a week.'
                    type: integer
                  rolledBack:
                    description: RolledBack have gone back by themselves.
                    type: integer
                  sites:
                    description: Sites is how many there are in all.
                    type: integer
                  staged:
                    description: Staged have the release on their nodes and wait for
                      their window or their turn.
                    type: integer
                  staging:
                    description: Staging are downloading the release while the previous
                      one runs.
                    type: integer
                  unreachable:
                    description: Unreachable are away and not known to have settled.
                    type: integer
                  waiting:
                    description: Waiting can be reached and have not been told.
                    type: integer
                type: object
              undoNote:
                description: UndoNote names the releases that UndoTarget skips, or
                  warns if all earlier ones failed.
                type: string
              undoTarget:
                description: 'UndoTarget is the release to which an undo should go:
                  the newest one approved before that did not fail everywhere.'
                type: string
              wave:
                description: Wave is the index of the wave that goes on, from 0.
                type: integer
              waves:
                description: Waves tell how far each wave is, in order.
                items:
                  description: WaveStatus tells how far a wave is.
                  properties:
                    bakeUntil:
                      description: BakeUntil is when its bake time ends.
                      format: date-time
                      type: string
                    changing:
                      description: Changing have been told and are not settled.
                      type: integer
                    endedAt:
                      description: EndedAt is when the wave passed.
                      format: date-time
                      type: string
                    failed:
                      description: Failed run the release and are not well with it.
                      type: integer
                    forgiven:
                      description: Forgiven failures were there when a person resumed.
                      type: integer
                    healthy:
                      description: Healthy run the release and are well.
                      type: integer
                    name:
                      description: Name of the wave.
                      type: string
                    postponed:
                      description: 'Postponed are not waited for: they are on hold,
                        have missed their window, or have none within a week.'
                      type: integer
                    rolledBack:
                      description: RolledBack have gone back by themselves.
                      type: integer
                    sites:
                      description: Sites is how many there are in all.
                      type: integer
                    staged:
                      description: Staged have the release on their nodes and wait
                        for their window or their turn.
                      type: integer
                    staging:
                      description: Staging are downloading the release while the previous
                        one runs.
                      type: integer
                    startedAt:
                      description: StartedAt is when its first site was assigned the
                        release.
                      format: date-time
                      type: string
                    unreachable:
                      description: Unreachable are away and not known to have settled.
                      type: integer
                    waiting:
                      description: Waiting can be reached and have not been told.
                      type: integer
                  type: object
                type: array
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
