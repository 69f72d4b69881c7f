---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.21.0
  name: hostupdates.fleet.atoll.dev
spec:
  group: fleet.atoll.dev
  names:
    categories:
    - fleet
    kind: HostUpdate
    listKind: HostUpdateList
    plural: hostupdates
    singular: hostupdate
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.rollout.state
      name: State
      type: string
    - jsonPath: .status.rollout.totals.sites
      name: Sites
      type: integer
    - jsonPath: .status.rollout.totals.healthy
      name: Updated
      type: integer
    - jsonPath: .status.rollout.failures
      name: Failed
      type: integer
    - jsonPath: .status.skipped
      name: Skipped
      type: integer
    - jsonPath: .status.rollout.message
      name: Message
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: |-
          HostUpdate updates the operating system of sites, in waves and one node of a site at a time. Each node runs its own
          host-update-command, and reboots if the system asks for a reboot. Deleting the object cancels the update.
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
            description: Spec selects the sites. Only hold, promote and reason can
              be changed later.
            properties:
              allowDowntime:
                description: AllowDowntime includes sites with fewer than three servers,
                  which are down while a server reboots.
                type: boolean
              atOnce:
                description: AtOnce limits how many sites update at a time, in every
                  wave.
                minimum: 0
                type: integer
              halt:
                description: Halt defaults to the rule of fleet.yaml, or else to 10
                  percent of at least 10 sites.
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
                description: Hold lets no site begin another command or reboot. The
                  hub sets it when the update halts; clear it to resume.
                type: boolean
              promote:
                description: Promote is how many waves a person has let pass.
                maximum: 65
                minimum: 0
                type: integer
              reason:
                description: Reason is why the update was created, or last steered.
                maxLength: 1024
                minLength: 1
                type: string
              selector:
                description: Selector selects sites by the labels that they have when
                  the update is created. An empty one selects all.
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
              site:
                description: Site names one site.
                maxLength: 63
                minLength: 1
                type: string
              waves:
                description: Waves default to those of fleet.yaml, or else to one
                  site, 10 percent, and the rest.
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
            - reason
            type: object
            x-kubernetes-validations:
            - message: give either site or selector
              rule: has(self.site) != has(self.selector)
          status:
            description: Status is the progress.
            properties:
              rollout:
                description: Rollout is the state of the waves. A healthy site has
                  been updated.
                properties:
                  by:
                    description: By is who steered it last.
                    type: string
                  failedApps:
                    description: FailedApps are the apps that a halt is about. The
                      halt ends when all of them are replaced.
                    items:
                      type: string
                    type: array
                  failures:
                    description: Failures is how many there are.
                    type: integer
                  forgiven:
                    description: Forgiven failures were there when a person resumed;
                      they do not halt again.
                    type: integer
                  haltAt:
                    description: HaltAt is the number of failures that would halt
                      the rollout now; 0 is none.
                    type: integer
                  later:
                    description: Later are sites that were not there when the rollout
                      began, or had nothing to change.
                    properties:
                      changing:
                        description: Changing have been told and are not settled.
                        type: integer
                      failed:
                        description: Failed run the release and are not well with
                          it.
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
                        description: Staged have the release on their nodes and wait
                          for their window or their turn.
                        type: integer
                      staging:
                        description: Staging are downloading the release while the
                          previous one runs.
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
                        description: Failed run the release and are not well with
                          it.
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
                        description: Staged have the release on their nodes and wait
                          for their window or their turn.
                        type: integer
                      staging:
                        description: Staging are downloading the release while the
                          previous one runs.
                        type: integer
                      unreachable:
                        description: Unreachable are away and not known to have settled.
                        type: integer
                      waiting:
                        description: Waiting can be reached and have not been told.
                        type: integer
                    type: object
                  undoNote:
                    description: UndoNote names the releases that UndoTarget skips,
                      or warns if all earlier ones failed.
                    type: string
                  undoTarget:
                    description: 'UndoTarget is the release to which an undo should
                      go: the newest one approved before that did not fail everywhere.'
                    type: string
                  wave:
                    description: Wave is the index of the wave that goes on, from
                      0.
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
                          description: Failed run the release and are not well with
                            it.
                          type: integer
                        forgiven:
                          description: Forgiven failures were there when a person
                            resumed.
                          type: integer
                        healthy:
                          description: Healthy run the release and are well.
                          type: integer
                        name:
                          description: Name of the wave.
                          type: string
                        postponed:
                          description: 'Postponed are not waited for: they are on
                            hold, have missed their window, or have none within a
                            week.'
                          type: integer
                        rolledBack:
                          description: RolledBack have gone back by themselves.
                          type: integer
                        sites:
                          description: Sites is how many there are in all.
                          type: integer
                        staged:
                          description: Staged have the release on their nodes and
                            wait for their window or their turn.
                          type: integer
                        staging:
                          description: Staging are downloading the release while the
                            previous one runs.
                          type: integer
                        startedAt:
                          description: StartedAt is when its first site was assigned
                            the release.
                          format: date-time
                          type: string
                        unreachable:
                          description: Unreachable are away and not known to have
                            settled.
                          type: integer
                        waiting:
                          description: Waiting can be reached and have not been told.
                          type: integer
                      type: object
                    type: array
                type: object
              sites:
                description: 'Sites lists up to 200 sites that are not updated: first
                  the failed, then the updating and the skipped ones.'
                items:
                  description: HostUpdateSite says why a site is not updated.
                  properties:
                    message:
                      description: Message gives the cause or the current step.
                      type: string
                    name:
                      description: Name of the site.
                      type: string
                    state:
                      description: State is Failed, Updating, Skipped, Postponed,
                        Paused or Waiting.
                      type: string
                  required:
                  - name
                  - state
                  type: object
                type: array
              skipped:
                description: Skipped counts the selected sites that are left out,
                  and are not in the totals.
                type: integer
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
