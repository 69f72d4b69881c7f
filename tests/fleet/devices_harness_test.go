package fleet_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/pkg/network/netnstest"
	"github.com/atollhq/atoll/tests/lab"
)

const fridgeManifest = `apiVersion: atoll.dev/v1
kind: DeviceModel
metadata: {name: fridge}
spec:
  properties:
  - {name: temperature, modbus: {holding: 20, type: int16, scale: "0.1"}}
  - {name: setpoint, writable: true, minimum: -25, maximum: 8, modbus: {holding: 21, type: int16, scale: "0.1"}}
---
apiVersion: atoll.dev/v1
kind: Device
metadata: {name: fridge-1}
spec: {model: fridge, modbus: {address: "10.4.21.50:502", unit: 1}, desired: {setpoint: "4"}}
`

// debianDevices returns the directory with the programs that stand for devices, or skips the test.
func debianDevices(t *testing.T) string {
	root := os.Getenv("ATOLL_DEVICES")
	if root == "" {
		t.Skip("needs ATOLL_DEVICES, a directory with Debian's pymodbus, snmpd and mosquitto unpacked; `scripts/soak devices` makes one")
	}
	return root
}

// deviceRack runs Debian's programs on the router of a site.
type deviceRack struct {
	t                         *testing.T
	root, dir, netns, address string
}

func routerOf(t *testing.T, site *lab.Site) (netns, address string) {
	pid, err := site.RouterPID()
	noError(t, err)
	out, err := exec.Command("nsenter", "--net="+netnstest.Of(pid), "ip", "-4", "-brief", "address", "show", "lan").Output()
	noError(t, err)
	address, _, _ = strings.Cut(strings.Fields(string(out))[2], "/")
	return netnstest.Of(pid), address
}

func newDeviceRack(t *testing.T, root string, site *lab.Site) *deviceRack {
	r := &deviceRack{t: t, root: root, dir: t.TempDir()}
	r.netns, r.address = routerOf(t, site)
	return r
}

// command uses the unpacked loader, so that the programs find their libraries on any host.
func (r *deviceRack) command(program string, args ...string) *exec.Cmd {
	loaders, err := filepath.Glob(r.root + "/lib/*-linux-gnu/ld-linux*")
	if err != nil || len(loaders) == 0 {
		r.t.Fatalf("%s has no loader: %v", r.root, err)
	}
	libraries := filepath.Dir(loaders[0]) + ":" + r.root + "/usr/lib/" + filepath.Base(filepath.Dir(loaders[0]))
	command := exec.Command("nsenter", append([]string{"--net=" + r.netns, loaders[0], "--library-path", libraries, r.root + program}, args...)...)
	command.Env = []string{"PYTHONHOME=" + r.root + "/usr", "PYTHONDONTWRITEBYTECODE=1", "MIBS=", "SNMP_PERSISTENT_DIR=" + r.dir + "/snmp", "SNMPCONFPATH=" + r.dir + "/none"}
	return command
}

// serve runs a program until stop is called or the test ends. The file NAME.log gets its output.
func (r *deviceRack) serve(name, program string, args ...string) (stop func()) {
	log, err := os.OpenFile(filepath.Join(r.dir, name+".log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	noError(r.t, err)
	command := r.command(program, args...)
	command.Stdout, command.Stderr = log, r.t.Output()
	noError(r.t, errors.Join(command.Start(), log.Close()))
	stop = sync.OnceFunc(func() { _, _ = command.Process.Kill(), command.Wait() })
	r.t.Cleanup(stop)
	return stop
}

// says repeats a client until its output matches.
func (r *deviceRack) says(pattern, program string, args ...string) {
	r.t.Helper()
	eventually(r.t, time.Minute, program+" "+strings.Join(args, " "), func() error {
		out, err := r.command("/usr/bin/"+program, args...).CombinedOutput()
		found := regexp.MustCompile(pattern).FindIndex(out)
		if err != nil || found == nil {
			return errors.Join(err, fmt.Errorf("no %q in %s", pattern, out))
		}
		r.t.Logf("%s %s: %s", program, strings.Join(args, " "), out[found[0]:found[1]])
		return nil
	})
}

func (r *deviceRack) serveModbus(port string) (stop func()) {
	return r.serve("modbus"+port, "/usr/bin/python3", "testdata/modbus_device.py", "tcp", r.address, port)
}

// setRegister and wantRegister use mbpoll. A target is its flags and its address; a kind is its type, such as 4:float.
func (r *deviceRack) setRegister(target, register, kind, value string) {
	r.t.Helper()
	r.says("Written 1", "mbpoll", strings.Fields("-0 -r "+register+" -t "+kind+" "+target+" -- "+value)...)
}

func (r *deviceRack) wantRegister(target, register, kind, value string) {
	r.t.Helper()
	r.says(`\[`+register+`\]:\s+`+regexp.QuoteMeta(value)+`\n`, "mbpoll", strings.Fields("-0 -1 -r "+register+" -t "+kind+" "+target)...)
}

// openPTY returns the master of a new raw pty below a root directory, and the path of the other end within that root.
func openPTY(t *testing.T, root string) (master *os.File, path string) {
	master, err := os.OpenFile(root+"/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	noError(t, err)
	number, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	noError(t, errors.Join(err, unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0)))
	path = fmt.Sprintf("/dev/pts/%d", number)
	held, err := os.OpenFile(root+path, os.O_RDWR|unix.O_NOCTTY, 0) // or the master fails whenever a client closes its end
	noError(t, err)
	noError(t, unix.IoctlSetTermios(int(held.Fd()), unix.TCSETS, &unix.Termios{Cflag: unix.CS8 | unix.CREAD | unix.B19200}))
	t.Cleanup(func() { _, _ = held.Close(), master.Close() })
	return master, path
}

// serveRTU starts a device on a serial line with two further ends: a port of a node, and one on the host for mbpoll.
func (r *deviceRack) serveRTU(n *lab.Node) (nodePort, hostPort string) {
	pid, err := n.FindProcess("atoll")
	noError(r.t, err)
	device, devicePort := openPTY(r.t, "")
	node, nodePort := openPTY(r.t, fmt.Sprintf("/proc/%d/root", pid))
	host, hostPort := openPTY(r.t, "")
	var asker sync.Map // the device answers the end that has asked last
	for _, end := range []*os.File{node, host} {
		go func() {
			_, _ = io.Copy(writerFunc(func(p []byte) (int, error) { asker.Store(0, end); return device.Write(p) }), end)
		}()
	}
	go func() {
		_, _ = io.Copy(writerFunc(func(p []byte) (int, error) {
			last, _ := asker.Load(0)
			if end, ok := last.(*os.File); ok {
				return end.Write(p)
			}
			return len(p), nil
		}), device)
	}()
	r.serve("rtu", "/usr/bin/python3", "testdata/modbus_device.py", "rtu", devicePort)
	return nodePort, hostPort
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// twinStatus is the status of a Device, or an item of `atoll device list -o json`.
type twinStatus struct {
	State, Node, Alarm, Problem string
	Reported                    map[string]struct {
		Value, Quality string
		Time           time.Time
	}
	Desired map[string]struct{ State string }
}

// has checks facts such as "OK", "node=n1", "temperature=4.1", "temperature=4.1/bad", "setpoint:applied" and "?problem".
func (s twinStatus) has(facts ...string) error {
	all := []string{s.State, "node=" + s.Node}
	for name, r := range s.Reported {
		all = append(all, name+"="+r.Value+strings.TrimSuffix("/"+r.Quality, "/good"))
	}
	for name, d := range s.Desired {
		all = append(all, name+":"+d.State)
	}
	for _, fact := range facts {
		text, inProblem := strings.CutPrefix(fact, "?")
		if (inProblem && !strings.Contains(s.Problem, text)) || (!inProblem && !strings.Contains("\n"+strings.Join(all, "\n")+"\n", "\n"+fact+"\n")) {
			return fmt.Errorf("no %s in %q: %s", fact, all, s.Problem)
		}
	}
	return nil
}

func liveTwin(t *testing.T, n *lab.Node, name string) (twinStatus, error) {
	var list []twinStatus
	out, err := n.Exec(t.Context(), "atoll", "device", "list", "-o", "json", name)
	if err = errors.Join(err, json.Unmarshal([]byte(out), &list)); err != nil {
		return twinStatus{}, fmt.Errorf("%w: %s", err, out)
	}
	return list[0], nil
}

// awaitLive waits for facts in `atoll device list`.
func awaitLive(t *testing.T, n *lab.Node, name string, facts ...string) (s twinStatus) {
	t.Helper()
	eventually(t, 90*time.Second, "device "+name, func() (err error) {
		if s, err = liveTwin(t, n, name); err != nil {
			return err
		}
		return s.has(facts...)
	})
	return s
}

// awaitTwin waits for facts in `atoll device list`, and then in the Device's status.
func awaitTwin(t *testing.T, site *lab.Site, n *lab.Node, name string, facts ...string) twinStatus {
	t.Helper()
	began := time.Now()
	awaitLive(t, n, name, facts...)
	live := time.Since(began)
	client, err := site.API(n)
	noError(t, err)
	defer client.Close()
	var stored struct{ Status twinStatus }
	eventually(t, time.Minute, "the status of "+name, func() error {
		stored.Status = twinStatus{}
		return errors.Join(client.Get(t.Context(), "/apis/atoll.dev/v1/devices/"+name, &stored), stored.Status.has(facts...))
	})
	t.Logf("%s has %q after %.1f s, and its status after %.1f s", name, facts, live.Seconds(), time.Since(began).Seconds())
	return stored.Status
}

func applyOn(t *testing.T, n *lab.Node, manifest string) {
	t.Helper()
	eventually(t, time.Minute, "kubectl apply", func() error {
		_, err := n.ExecInput(t.Context(), []byte(manifest), "atoll", "kubectl", "apply", "-f", "-")
		return err
	})
}
