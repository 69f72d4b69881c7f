package diskhealth

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
)

const (
	// asleepStatus combines "bad command line" with "cannot open", which smartctl never does by itself.
	asleepStatus = 3
	// manyReallocated is above the few sectors that a sound disk replaces in its life.
	manyReallocated = 50
	maxSigns        = 5
)

var errAsleep = errors.New("the disk is in standby")

// smartOutput is a part of what `smartctl -j` prints.
type smartOutput struct {
	Status *struct {
		Passed bool `json:"passed"`
	} `json:"smart_status"`
	Attributes struct {
		Table []struct {
			Name       string `json:"name"`
			WhenFailed string `json:"when_failed"`
			Raw        struct {
				Value uint64 `json:"value"`
			} `json:"raw"`
		} `json:"table"`
	} `json:"ata_smart_attributes"`
}

func readSMART(ctx context.Context, device string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	command := exec.CommandContext(ctx, "smartctl", "-j", "-H", "-A", "-n", "standby,"+strconv.Itoa(asleepStatus), device)
	out, err := command.Output()
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return nil, remedy.Wrap(errors.New("smartctl is not installed"), "install smartmontools")
	case command.ProcessState.ExitCode() == asleepStatus:
		return nil, errAsleep
	case err != nil && len(out) == 0: // with output, the exit status only repeats the findings
		return nil, fmt.Errorf("run smartctl: %w", err)
	}
	signs, err := smartSigns(out)
	if err != nil {
		return nil, remedy.Wrap(err, "see `smartctl -j -H %s`, which needs version 7; virtual disks have no SMART", device)
	}
	return signs, nil
}

func smartSigns(output []byte) (signs []string, err error) {
	var smart smartOutput
	if err := json.Unmarshal(output, &smart); err != nil {
		return nil, fmt.Errorf("read smartctl's output: %w", err)
	}
	if smart.Status != nil && !smart.Status.Passed {
		signs = append(signs, "a failed SMART self-assessment")
	}
	// Vendors reuse the numbers of attributes, so only the names from smartctl's drive database are reliable.
	for _, a := range smart.Attributes.Table {
		count := a.Raw.Value & 0xFFFF // some vendors keep other counters in the upper bytes
		switch {
		case a.WhenFailed == "now":
			signs = append(signs, fmt.Sprintf("%.32q beyond its threshold", a.Name))
		case a.Name == "Current_Pending_Sector" && count > 0:
			signs = append(signs, fmt.Sprintf("unreadable sectors (%d)", count))
		case a.Name == "Offline_Uncorrectable" && count > 0:
			signs = append(signs, fmt.Sprintf("uncorrectable sectors (%d)", count))
		case a.Name == "Reallocated_Sector_Ct" && count >= manyReallocated:
			signs = append(signs, fmt.Sprintf("reallocated sectors (%d)", count))
		}
	}
	if smart.Status == nil && len(signs) == 0 {
		return nil, errors.New("smartctl gives no assessment")
	}
	return signs[:min(len(signs), maxSigns)], nil
}
