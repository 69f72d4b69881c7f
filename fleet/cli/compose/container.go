package compose

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/distribution/reference"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

func (t *translator) container(s *service) {
	s.main = corev1.Container{Name: s.object, WorkingDir: s.WorkingDir, Stdin: s.StdinOpen, TTY: s.Tty}
	t.image(s)
	t.environment(s)
	t.command(s)
	t.healthcheck(s)
	t.resources(s)
	if s.StopGracePeriod != nil {
		s.pod.TerminationGracePeriodSeconds = new(int64(seconds(s.StopGracePeriod, 0)))
	}
	if !slices.Contains([]string{"", "SIGTERM", "TERM", "15"}, s.StopSignal) {
		t.refuse(s.key("stop_signal"), "a pod cannot choose its stop signal", "set STOPSIGNAL in the image, and remove the key")
	}
	if s.Logging != nil && !slices.Contains([]string{"", "json-file", "local"}, s.Logging.Driver) {
		t.refuse(s.key("logging", "driver"), "a site has no logging drivers", "remove the key; docs/fleet/telemetry.md forwards logs")
	}
	if s.Init != nil && *s.Init {
		s.pod.ShareProcessNamespace = new(true) // the pause container becomes PID 1, and reaps orphans
	}
}

func (t *translator) image(s *service) {
	s.main.Image, s.main.ImagePullPolicy = cmp.Or(t.Images[s.Name], s.Image), corev1.PullIfNotPresent
	if s.main.Image == "" {
		t.refuse(s.key("build"), "sites do not build images, and the service names none",
			fmt.Sprintf("build the image, push it to the hub, and pass --image %s=HUB/NAME:TAG", s.Name))
		return
	}
	named, err := reference.ParseNormalizedNamed(s.main.Image)
	if err != nil {
		t.refuse(s.key("image"), fmt.Sprintf("%q: %v", s.main.Image, err), "write the image as REGISTRY/NAME:TAG")
		return
	}
	if s.Build != nil {
		t.note(s.key("build"), s.Name, "sites do not build; push the image before you push the app")
	}
	if strings.HasSuffix(reference.TagNameOnly(named).String(), ":latest") {
		t.note(s.key("image"), s.Name, "the tag latest can give each node another version; use a fixed tag, or an image that the hub serves")
	}
	switch s.PullPolicy {
	case "", types.PullPolicyMissing:
	case types.PullPolicyNever:
		s.main.ImagePullPolicy = corev1.PullNever
	default:
		t.note(s.key("pull_policy"), s.Name, "pull_policy became IfNotPresent, so that the container starts while the uplink is down")
	}
	if parts := strings.Split(s.Platform, "/"); len(parts) > 1 && parts[0] == "linux" && (parts[1] == "amd64" || parts[1] == "arm64") {
		s.pod.NodeSelector = map[string]string{corev1.LabelArchStable: parts[1]}
	} else if s.Platform != "" && s.Platform != "linux" {
		t.refuse(s.key("platform"), "nodes are linux/amd64 or linux/arm64", "name one of these, or remove the key")
	}
}

func (t *translator) command(s *service) {
	entrypoint, command := []string(s.Entrypoint), []string(s.Command)
	// An empty entrypoint removes the image's. Kubernetes reads an empty command as "use the image's".
	if entrypoint != nil && (len(entrypoint) == 0 || slices.Equal(entrypoint, []string{""})) {
		if entrypoint, command = command, nil; len(entrypoint) == 0 {
			t.refuse(s.key("entrypoint"), "is empty, and there is no command", "name the command to run")
		}
	}
	if command != nil && len(command) == 0 && len(entrypoint) == 0 {
		t.refuse(s.key("command"), "a pod cannot drop the image's command and keep its entrypoint", "repeat the image's entrypoint under `entrypoint:`")
	}
	words := slices.Concat(entrypoint, command)
	escaped := make([]string, len(words))
	for i, word := range words {
		escaped[i] = escape(word)
		if t.isSecretWord(words, i) {
			name := fmt.Sprint("COMPOSE_ARG_", i)
			t.addSecretVariable(s, name, word)
			t.noteEncrypted(s.key("command"), "$("+name+")", word)
			escaped[i] = "$(" + name + ")"
		}
	}
	s.main.Command, s.main.Args = escaped[:len(entrypoint)], escaped[len(entrypoint):]
}

// escape protects text from the kubelet, which replaces $(NAME) and turns $$ into $ in commands, variables and probes.
func escape(text string) string {
	var out strings.Builder
	for i := range len(text) {
		if rest := text[i:]; strings.HasPrefix(rest, "$$") || strings.HasPrefix(rest, "$(") {
			out.WriteByte('$')
		}
		out.WriteByte(text[i])
	}
	return out.String()
}

// Docker's defaults for a health check.
const (
	defaultInterval      = 30 * time.Second
	defaultTimeout       = 30 * time.Second
	defaultStartInterval = 5 * time.Second
	defaultRetries       = 3
)

// neverRestart is a failure threshold that a startup probe does not reach.
const neverRestart = 1_000_000

func (s *service) hasHealthcheck() bool {
	h := s.HealthCheck
	return h != nil && !h.Disable && (len(h.Test) == 0 || h.Test[0] != "NONE")
}

// healthcheck adds no liveness probe, because Docker does not restart an unhealthy container either.
func (t *translator) healthcheck(s *service) {
	if !s.hasHealthcheck() {
		return
	}
	h := s.HealthCheck
	if len(h.Test) < 2 {
		t.refuse(s.key("healthcheck"), "has no test, and Kubernetes does not run an image's HEALTHCHECK", "copy the image's command into `test:`")
		return
	}
	retries := uint64(defaultRetries)
	if h.Retries != nil && *h.Retries > 0 {
		retries = min(*h.Retries, neverRestart)
	}
	ready := corev1.Probe{
		ProbeHandler:  corev1.ProbeHandler{Exec: &corev1.ExecAction{Command: t.probeCommand(s, h.Test)}},
		PeriodSeconds: seconds(h.Interval, defaultInterval), TimeoutSeconds: seconds(h.Timeout, defaultTimeout),
		FailureThreshold: int32(retries),
	}
	s.main.ReadinessProbe = &ready
	t.note(s.key("healthcheck"), s.Name, "other services reach the name only while the health check passes")
	// Without a startup probe, a long interval would be added to every restart and failover. As in Docker's
	// start_period, failures before the first success do no harm.
	if period := seconds(h.StartInterval, defaultStartInterval); period < ready.PeriodSeconds {
		starting := ready
		starting.PeriodSeconds, starting.FailureThreshold = period, neverRestart
		s.main.StartupProbe = &starting
	}
}

func (t *translator) probeCommand(s *service, test []string) []string {
	words := slices.Clone(test[1:])
	if test[0] == "CMD-SHELL" {
		words = append([]string{"/bin/sh", "-c"}, words...)
	}
	secret := false
	for i := range words {
		secret = secret || t.isSecretWord(words, i)
	}
	if !secret {
		for i, word := range words {
			words[i] = escape(word)
		}
		return words
	}
	// The kubelet does not put a Secret's values into a probe's command, so a shell has to.
	for i, word := range words {
		words[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
	t.addSecretVariable(s, "COMPOSE_HEALTHCHECK", strings.Join(words, " "))
	t.note(s.key("healthcheck"), s.Name, "the health check holds a secret, so it is encrypted, and needs /bin/sh in the image")
	return []string{"/bin/sh", "-c", `eval "exec $COMPOSE_HEALTHCHECK"`}
}

// seconds rounds up. As in Docker, zero stands for the default.
func seconds(d *types.Duration, fallback time.Duration) int32 {
	if d != nil && *d > 0 {
		fallback = time.Duration(*d)
	}
	return int32(min(math.Ceil(fallback.Seconds()), math.MaxInt32))
}

func (t *translator) resources(s *service) {
	var limit, reserved types.Resource
	if s.Deploy != nil {
		limit, reserved = *cmp.Or(s.Deploy.Resources.Limits, &limit), *cmp.Or(s.Deploy.Resources.Reservations, &reserved)
	}
	r := corev1.ResourceRequirements{Limits: corev1.ResourceList{}, Requests: corev1.ResourceList{}}
	set := func(name corev1.ResourceName, limit, request *resource.Quantity) {
		if limit.Sign() > 0 {
			r.Limits[name] = *limit
		}
		// Without a request, Kubernetes would reserve the whole limit, and the pods might not fit where the containers did.
		if limit.Sign() > 0 || request.Sign() > 0 {
			r.Requests[name] = *request
		}
	}
	set(corev1.ResourceCPU, cpus(cmp.Or(float32(limit.NanoCPUs), s.CPUS)), cpus(float32(reserved.NanoCPUs)))
	set(corev1.ResourceMemory, size(cmp.Or(limit.MemoryBytes, s.MemLimit)), size(cmp.Or(reserved.MemoryBytes, s.MemReservation)))
	s.main.Resources = r
}

func cpus(n float32) *resource.Quantity {
	return resource.NewMilliQuantity(int64(math.Round(float64(n)*1000)), resource.DecimalSI)
}

func size(n types.UnitBytes) *resource.Quantity {
	return resource.NewQuantity(int64(n), resource.BinarySI)
}
