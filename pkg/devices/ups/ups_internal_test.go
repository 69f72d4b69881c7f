package ups

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	corev1 "k8s.io/api/core/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
	kubelettypes "k8s.io/kubelet/pkg/types"
)

func TestStates(t *testing.T) {
	const low = "OB LB,OB LB,"
	silence := func(n int) string { return strings.Repeat("?,", n) }
	for _, c := range []struct {
		name, statuses        string // five seconds apart
		battery, stops, fault bool
	}{
		{"on battery", "OL,OB DISCHRG", true, false, false},
		{"one stray reading", "OB LB,OL,OB LB", true, false, false},
		{"low", low, true, true, false},
		{"forced shutdown", "FSD OB,FSD OB", true, true, false},
		{"the battery seems to recover", low + "OB,OB,OB,OB", true, true, false},
		{"mains flickers", low + "OL,OL,OB,OL,OL", true, true, false},
		{"mains with an empty battery", low + "FSD OL LB,FSD OL LB,FSD OL LB", false, false, false},
		{"calibration", "OB LB CAL,OB LB CAL", false, false, false},
		{"discharges on mains", "OL DISCHRG", false, false, true},
		{"discharges on mains until low", "OL DISCHRG LB,OL DISCHRG LB", true, true, true},
		{"calibration on mains", "OL DISCHRG LB CAL,OL DISCHRG LB CAL", false, false, false},
		{"worn battery", "OL RB", false, false, true},
		{"bypass", "OL BYPASS", false, false, true},
		{"bypass alone", "BYPASS", false, false, true},
		{"back from bypass", "OL BYPASS,OL", false, false, false},
		{"output off", "OL OFF", false, false, true},
		{"off alone", "OFF", false, false, true},
		{"off during a calibration", "OL OFF CAL", false, false, false},
		{"overloaded", "OL OVER", false, false, true},
		{"overloaded on battery", "OB OVER", true, false, true},
		{"corrects the voltage", "OL TRIM,OL BOOST HB CHRG", false, false, false},
		{"upsd restarts", low + silence(3), true, true, false},
		{"silent on mains", "OL," + silence(7), false, false, true},
		{"silent on battery", "OB," + silence(20), true, false, true},
		{"silent for good", low + silence(25), false, false, true},
		{"silent after mains", low + "OL," + silence(2), false, false, false},
		{"answers again", silence(30) + "OL", false, false, false},
	} {
		s, now := State{}, time.Now()
		for status := range strings.SplitSeq(strings.TrimSuffix(c.statuses, ","), ",") {
			now = now.Add(5 * time.Second)
			if r, err := parse(`VAR shop ups.status "` + status + "\"\n"); err != nil {
				s = s.afterSilence(err, now)
			} else {
				s = s.afterAnswer(r, now)
			}
		}
		if s.OnBattery != c.battery || s.Low != c.stops || (s.Fault != nil) != c.fault {
			t.Errorf("%s: %+v", c.name, s)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, line := range []string{`VAR a ups.status "OB LB"`, `VAR a ups.status "LB"`, "ERR DATA-STALE", "SSH-2.0 OB LB"} {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, line string) {
		r, err := parse(line)
		if (r.low && (err != nil || !r.onBattery || !strings.Contains(line, "ups.status"))) || (err != nil && len(err.Error()) > 500) {
			t.Errorf("%q gives %+v, %v", line, r, err)
		}
	})
}

func TestExempt(t *testing.T) {
	for name, change := range map[string]func(*corev1.Pod){
		"app":    func(*corev1.Pod) {},
		"job":    func(p *corev1.Pod) { p.Spec.RestartPolicy = corev1.RestartPolicyOnFailure },
		"system": func(p *corev1.Pod) { p.Namespace = "kube-system" },
		"driver": func(p *corev1.Pod) { p.Spec.PriorityClassName = "system-node-critical" },
		"upsd":   func(p *corev1.Pod) { p.Labels = map[string]string{keepLabel: "true"} },
	} {
		pod := &corev1.Pod{Spec: corev1.PodSpec{RestartPolicy: corev1.RestartPolicyAlways}}
		if change(pod); exempt(pod) != (name != "app") {
			t.Errorf("%s: exempt is %t", name, exempt(pod))
		}
	}
}

type recordingRuntime struct {
	cri.RuntimeServiceClient
	calls []string
}

func (r *recordingRuntime) ExecSync(_ context.Context, in *cri.ExecSyncRequest, _ ...grpc.CallOption) (*cri.ExecSyncResponse, error) {
	r.calls = append(r.calls, in.Cmd...)
	return &cri.ExecSyncResponse{ExitCode: 1}, nil
}

func (r *recordingRuntime) StopContainer(_ context.Context, in *cri.StopContainerRequest, _ ...grpc.CallOption) (*cri.StopContainerResponse, error) {
	r.calls = append(r.calls, in.ContainerId)
	return &cri.StopContainerResponse{}, nil
}

func TestOrderWithinAPod(t *testing.T) {
	always, runtime := corev1.ContainerRestartPolicyAlways, &recordingRuntime{}
	hook := &corev1.Lifecycle{PreStop: &corev1.LifecycleHandler{Exec: &corev1.ExecAction{Command: []string{"hook"}}}}
	stop := podStop{runtime: runtime, log: slog.New(slog.DiscardHandler), deadline: time.Now(), pod: &corev1.Pod{Spec: corev1.PodSpec{
		InitContainers: []corev1.Container{{Name: "proxy", RestartPolicy: &always}, {Name: "logs", RestartPolicy: &always}},
		Containers:     []corev1.Container{{Name: "db", Lifecycle: hook}},
	}}}
	stop.pod.UID = "a"
	for _, id := range []string{"b/db", "a/proxy", "a/logs", "a/db"} {
		pod, name, _ := strings.Cut(id, "/")
		stop.running = append(stop.running, &cri.Container{
			Id: id, Metadata: &cri.ContainerMetadata{Name: name}, Labels: map[string]string{kubelettypes.KubernetesPodUIDLabel: pod},
		})
	}
	if err := stop.run(t.Context()); err != nil || strings.Join(runtime.calls, " ") != "hook a/db a/logs a/proxy" {
		t.Errorf("calls %v: %v", runtime.calls, err)
	}
}
