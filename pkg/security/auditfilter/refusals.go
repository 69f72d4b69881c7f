package auditfilter

import (
	"strconv"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	auditapi "k8s.io/apiserver/pkg/apis/audit"

	"github.com/atollhq/atoll/internal/contract/telemetry"
)

// Any pod or device on the LAN can be refused in a loop. Unbounded, that would wear the flash and rotate the log away.
const (
	window            = 10 * time.Minute
	refusalsPerCaller = 30
	maxCallers        = 64 // further callers share one allowance
)

// refusals are those of one caller in one window.
type refusals struct {
	count    int
	withheld *auditapi.Event // the newest above the allowance
}

// admit counts a refusal, and reports whether the caller's allowance covers it. admit needs f.mu.
func (f *Filter) admit(e *auditapi.Event) bool {
	caller := callerOf(e)
	if f.refusals[caller] == nil && len(f.refusals) >= maxCallers {
		caller = ""
	}
	if f.refusals[caller] == nil {
		f.refusals[caller] = &refusals{}
	}
	r := f.refusals[caller]
	r.count++
	if r.count > refusalsPerCaller {
		r.withheld = e
	}
	return r.withheld == nil
}

func callerOf(e *auditapi.Event) string {
	switch {
	case e.ImpersonatedUser != nil:
		return e.ImpersonatedUser.Username
	case isAnonymous(e):
		return peerOf(e).String()
	}
	return e.User.Username
}

func (f *Filter) summarizeUntil(stop <-chan struct{}) {
	defer f.summarize()
	for {
		select {
		case <-stop:
			return
		case <-time.After(window):
			f.summarize()
		}
	}
}

// summarize ends a window: each caller's last withheld refusal is written, with the count of the others.
func (f *Filter) summarize() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range f.refusals {
		if e := r.withheld; e != nil {
			e.StageTimestamp = metav1.NowMicro() // some log stores refuse lines that are out of order
			e.Annotations[telemetry.AuditOmitted] = strconv.Itoa(r.count - refusalsPerCaller - 1)
			f.write(e)
		}
	}
	clear(f.refusals)
}
