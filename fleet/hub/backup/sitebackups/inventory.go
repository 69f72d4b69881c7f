package sitebackups

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"fmt"
	"strconv"
	"strings"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/internal/contract/backup"
)

// The format of an inventory is in internal/contract/backup/DESIGN.md.
const (
	inventoryPrefix = "inventory-"
	inventoryHeader = "atoll-inventory 1"
	maxLineBytes    = 128
)

// compare checks an inventory, as a site has sent it, against the sizes of a repository's objects. It holds one line at
// a time. An inventory that cannot be read says nothing about the backup, because no restore needs it.
func compare(inventory []byte, sizes map[string]int64) hubapi.BackupCheck {
	unreadable := hubapi.BackupCheck{State: hubapi.BackupUnchecked, Detail: "the backup's inventory is damaged, or of a newer version of atoll"}
	text, err := gzip.NewReader(bytes.NewReader(inventory))
	if err != nil {
		return unreadable
	}
	lines := bufio.NewScanner(text)
	lines.Buffer(nil, maxLineBytes)
	if !lines.Scan() || lines.Text() != inventoryHeader {
		return unreadable
	}
	check, faults := hubapi.BackupCheck{State: hubapi.BackupComplete}, 0
	for lines.Scan() {
		name, number, _ := strings.Cut(lines.Text(), " ")
		want, err := strconv.ParseInt(number, 10, 64)
		if err != nil || want < 0 || want > backup.MaxObjectBytes || check.Objects == backup.MaxObjects {
			return unreadable
		}
		check.Objects, check.SizeBytes = check.Objects+1, check.SizeBytes+want
		got, present := sizes[name]
		if present && got == want && want > 0 {
			continue
		}
		if !backup.ValidName("0000000000000000/" + name) { // the name ends up in alerts
			return unreadable
		}
		if faults++; faults == 1 {
			check.State, check.Detail = hubapi.BackupDamaged, fault(name, present, got, want)
		}
	}
	if lines.Err() != nil || check.Objects == 0 {
		return unreadable
	}
	if faults > 1 {
		check.Detail = fmt.Sprintf("%s, one of %d such objects", check.Detail, faults)
	}
	return check
}

func fault(name string, present bool, got, want int64) string {
	switch {
	case !present:
		return name + " is missing"
	case want == 0:
		return name + " has failed a verification at the site"
	}
	return fmt.Sprintf("%s has %d bytes instead of %d", name, got, want)
}
