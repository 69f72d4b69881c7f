package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/atollhq/atoll/tests/bench/gauge"
	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab"
)

// idleApp has two replicas, which never share a shim.
const idleApp = `---
apiVersion: apps/v1
kind: Deployment
metadata: {name: idle-%[1]d}
spec:
  replicas: 2
  selector: {matchLabels: {app: idle-%[1]d}}
  template:
    metadata: {labels: {app: idle-%[1]d}}
    spec:
      containers:
      - name: main
        image: ` + images.Hello + `
        readinessProbe: {httpGet: {path: /readyz, port: 8080}, timeoutSeconds: 5}
`

// usage is what a server's own processes take, without the pods' applications.
type usage struct {
	PSS, Anon, Shims float64 // MiB; Anon and Shims are parts of PSS
	CPU              float64 // percent of one core
}

// withPods compares the two binaries at one number of pods.
type withPods struct {
	Pods            int
	Atoll, Baseline usage
	gauge.Conditions
}

// measurePods runs a server of each binary at the same time, so that the machine's load affects both alike.
func measurePods(ctx context.Context, root, atoll string, o options) (rows []withPods, err error) {
	archives, err := images.Build(ctx, root, filepath.Join(root, "out", "images"))
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(root, "out", "bench")
	l, err := lab.Create(ctx, lab.Options{
		Dir: filepath.Join(dir, "lab"), ID: lab.AnyID, Sites: 2, Binary: atoll, Command: commandPath(root), Images: archives, Bound: true,
	})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, l.Down(ctx)) }()
	nodes := []*lab.Node{l.Site(1).Node(1), l.Site(2).Node(1)}
	err = errors.Join(installCopy(nodes[0], atoll, dir), installCopy(nodes[1], o.baseline, dir))
	if err != nil {
		return nil, err
	}
	if err := l.Up(ctx); err != nil {
		return nil, err
	}
	for _, pods := range []int{0, 32, 100} {
		if err := scale(ctx, nodes, pods); err != nil {
			return nil, fmt.Errorf("run %d pods: %w", pods, err)
		}
		time.Sleep(o.settle)
		row := withPods{Pods: pods}
		baseline := make(chan error)
		go func() { baseline <- row.Baseline.observe(nodes[1], o.idle) }()
		err := row.Atoll.observe(nodes[0], o.idle)
		err = errors.Join(err, <-baseline)
		if err != nil {
			return nil, err
		}
		row.Conditions = gauge.Now()
		fmt.Fprintf(os.Stderr, "%d pods (Pss, anonymous, shims, CPU): atoll %.1f, baseline %.1f\n", pods, row.Atoll, row.Baseline)
		rows = append(rows, row)
	}
	return rows, nil
}

// installCopy gives the node a file of its own, since Pss divides pages among all labs that map them. The writes have
// 32 KiB like those of the download, because their size decides how much of the file the kernel maps.
func installCopy(n *lab.Node, binary, dir string) (err error) {
	from, err := os.Open(binary)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, from.Close()) }()
	path := filepath.Join(dir, "lab", strings.ReplaceAll(n.Name(), "/", "-")+".atoll")
	to, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(struct{ io.Writer }{to}, struct{ io.Reader }{from}) // the wrappers prevent copy_file_range
	err = errors.Join(err, to.Close())
	if err != nil {
		return err
	}
	return n.SetBinary(path)
}

func scale(ctx context.Context, nodes []*lab.Node, pods int) error {
	if pods == 0 {
		return nil
	}
	var apps []byte
	for i := range pods / 2 {
		apps = fmt.Appendf(apps, idleApp, i)
	}
	for _, n := range nodes {
		if err := n.WriteFile("/etc/pods.yaml", apps, 0o600); err != nil {
			return err
		}
		if _, err := n.Exec(ctx, "atoll", "kubectl", "apply", "-f", "/etc/pods.yaml"); err != nil {
			return err
		}
	}
	for _, n := range nodes {
		if _, err := n.Exec(ctx, "atoll", "kubectl", "rollout", "status", "deployment", "--timeout=10m"); err != nil {
			return err
		}
	}
	return nil
}

// observe fills u with the means over a period: heaps grow and shrink between garbage collections.
func (u *usage) observe(n *lab.Node, period time.Duration) error {
	all, err := n.Processes()
	if err != nil {
		return err
	}
	var pids []int
	isShim := map[int]bool{}
	for _, pid := range all {
		exe, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid)) // empty if the process has ended
		name := filepath.Base(exe)
		isShim[pid] = strings.HasPrefix(name, "containerd-shim")
		if isShim[pid] || name == "pause" || strings.HasPrefix(name, "atoll") {
			pids = append(pids, pid)
		}
	}
	const samples = 13
	cpu, began := gauge.CPU(pids), time.Now()
	for range samples {
		time.Sleep(period / samples)
		for _, pid := range pids {
			pss, anon, err := gauge.Memory(pid)
			if err != nil {
				return err
			}
			u.PSS, u.Anon = u.PSS+pss/samples, u.Anon+anon/samples
			if isShim[pid] {
				u.Shims += pss / samples
			}
		}
	}
	u.CPU = 100 * (gauge.CPU(pids) - cpu) / time.Since(began).Seconds()
	return nil
}
