package diskhealth

import (
	"encoding/binary"
	"fmt"
	"os"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// adminCommand is struct nvme_passthru_cmd of linux/nvme_ioctl.h.
type adminCommand struct {
	opcode    uint8
	_         [3]byte
	namespace uint32
	_         [16]byte
	data      uint64
	_         uint32
	dataBytes uint32
	dword10   uint32
	_         [7]uint32
}

const (
	ioctlAdminCommand = 0xC0484E41 // NVME_IOCTL_ADMIN_CMD
	getLogPage        = 0x02
	allNamespaces     = 0xFFFFFFFF
	healthLogID       = 0x02
	healthLogBytes    = 512

	// wornPercent of the rated writes leaves time to ship a replacement.
	wornPercent = 95
)

func readNVMe(device string) ([]string, error) {
	file, err := os.Open(device)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	page := new([healthLogBytes]byte)
	var pinner runtime.Pinner // the kernel gets the address as a number
	pinner.Pin(page)
	defer pinner.Unpin()
	// The timeout stays the kernel's, because the driver resets a controller whose command times out.
	command := adminCommand{
		opcode: getLogPage, namespace: allNamespaces, data: uint64(uintptr(unsafe.Pointer(page))), dataBytes: healthLogBytes,
		dword10: (healthLogBytes/4-1)<<16 | healthLogID,
	}
	status, _, errno := unix.Syscall(unix.SYS_IOCTL, file.Fd(), ioctlAdminCommand, uintptr(unsafe.Pointer(&command)))
	if errno != 0 {
		return nil, fmt.Errorf("read the health log: %w", errno)
	}
	if status != 0 {
		return nil, fmt.Errorf("read the health log: NVMe status %#x", status)
	}
	return nvmeSigns(page), nil
}

func nvmeSigns(page *[healthLogBytes]byte) (signs []string) {
	warnings, usedPercent, mediaErrors := page[0], page[5], binary.LittleEndian.Uint64(page[160:])
	known := []string{
		"too few spare blocks", "a temperature beyond its limits", "degraded reliability", "read-only media",
		"failed power-loss protection",
	}
	for bit, text := range known {
		if warnings&(1<<bit) != 0 {
			signs = append(signs, text)
		}
	}
	if warnings>>len(known) != 0 {
		signs = append(signs, fmt.Sprintf("critical warning %#x", warnings))
	}
	if usedPercent >= wornPercent {
		signs = append(signs, fmt.Sprintf("%d%% of its rated life used", usedPercent))
	}
	if mediaErrors > 0 {
		signs = append(signs, fmt.Sprintf("media errors (%d)", mediaErrors))
	}
	return signs
}
