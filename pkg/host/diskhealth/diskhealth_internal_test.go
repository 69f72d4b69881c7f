package diskhealth

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/atollhq/atoll/internal/needtest"
)

func shell(t *testing.T, dir, script string) {
	t.Helper()
	command := exec.Command("sh", "-ec", "PATH=$PATH:/usr/sbin:/sbin; "+script)
	command.Dir = dir
	if out, err := command.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func TestExt4ErrorsLastUntilRepaired(t *testing.T) {
	needtest.Mounts(t)
	if _, err := os.Stat("/dev/loop-control"); err != nil || os.Getuid() != 0 {
		t.Skip("needs root to mount a disk of its own")
	}
	dir := t.TempDir()
	mount := filepath.Join(dir, "mnt")
	scanner := Scanner{Sys: "/sys", Dev: dir, Dirs: []string{mount, mount + "/lost+found", mount + "/absent"}}
	t.Cleanup(func() { shell(t, dir, "! mountpoint -q mnt || umount mnt") })
	for _, step := range []struct {
		script string
		faults int
	}{
		{"mkdir mnt; mkfs.ext4 -q -e continue disk 8M; mount -o loop disk mnt; echo sale >mnt/file", 0},
		{"umount mnt; debugfs -w -R 'clri file' disk; mount -o loop disk mnt; cat mnt/file || true; umount mnt; mount -o loop disk mnt", 1},
		{"umount mnt; e2fsck -y disk || [ $? = 1 ]; mount -o loop disk mnt", 0},
	} {
		shell(t, dir, step.script)
		if got := scanner.Scan(t.Context(), time.Now()).Faults; len(got) != step.faults {
			t.Errorf("after %s: %v", step.script, got)
		}
	}
}

func TestNVMe(t *testing.T) {
	var command adminCommand
	if unsafe.Sizeof(command) != ioctlAdminCommand>>16&0x3FFF || unsafe.Offsetof(command.data) != 24 || unsafe.Offsetof(command.dword10) != 40 {
		t.Error("adminCommand does not have the kernel's layout")
	}
	for want, page := range map[string][healthLogBytes]byte{
		"": {3: 100, 5: 94, 144: 200, 176: 9}, // power cuts and refused commands are no faults
		"too few spare blocks, degraded reliability": {0: 5},
		"critical warning 0x40":                      {0: 0x40},
		"95% of its rated life used":                 {5: 95},
		"media errors (256)":                         {161: 1},
	} {
		if got := strings.Join(nvmeSigns(&page), ", "); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// The files in testdata are what smartctl 7.3 printed for made-up ATA data, which `smartctl -` reads in place of a disk.
func TestSMART(t *testing.T) {
	dir, now := t.TempDir(), time.Now()
	shell(t, dir, "mkdir -p block/sda block/sdb block/sdc; echo 1 >block/sdb/removable; touch sda sdb smartctl; chmod +x smartctl")
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	scanner := Scanner{Sys: dir, Dev: dir}
	const failing = `[disk sda reports a failed SMART self-assessment, "Spin_Up_Time" beyond its threshold, reallocated sectors (60) and unreadable sectors (8)]`
	for _, step := range []struct {
		script, faults string
		unread         int
	}{
		{"cat testdata/failing.json; exit 24", failing, 0},
		{"exit 3", failing, 0},
		{"echo {}; exit 2", failing, 1},
		{"echo unknown option; exit 1", failing, 1},
		{"cat testdata/sound.json", "[]", 0},
	} {
		shell(t, dir, "printf '#!/bin/sh\n"+step.script+"' >smartctl")
		now = now.Add(smartInterval)
		if got := scanner.Scan(t.Context(), now); fmt.Sprint(got.Faults) != step.faults || len(got.Unread) != step.unread {
			t.Errorf("%s: %v", step.script, got)
		}
	}
	t.Setenv("PATH", t.TempDir())
	if got := scanner.Scan(t.Context(), now.Add(time.Minute)); len(got.Unread) > 0 {
		t.Errorf("smartctl ran again after a minute: %v", got)
	}
	if got := scanner.Scan(t.Context(), now.Add(time.Hour)); !strings.Contains(fmt.Sprint(got.Unread), "not installed") {
		t.Errorf("without smartctl: %v", got)
	}
}

func FuzzSigns(f *testing.F) {
	f.Add([]byte(`{"ata_smart_attributes":{"table":[{"name":"a\nb","when_failed":"now"}]}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		var page [healthLogBytes]byte
		copy(page[:], data)
		signs, _ := smartSigns(data)
		if text := fmt.Sprint(signs, nvmeSigns(&page)); len(text) > 4096 || strings.Contains(text, "\n") {
			t.Errorf("not one short line: %q", text)
		}
	})
}
