package render

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/robfig/cron/v3"

	"github.com/atollhq/atoll/fleet/render/schema"
)

// remedyFor is the problem's own remedy, unless the problem is a schedule in another cron's dialect. Such a schedule is
// not accepted as it is, because Kubernetes and released sites would refuse it.
func remedyFor(p schema.Problem, object any) string {
	if !strings.HasSuffix(p.Key(), ".schedule") {
		return p.Try
	}
	written := strings.Fields(textAt(object, p.Path...))
	if len(written) < 5 {
		return p.Try
	}
	days := strings.Split(written[len(written)-1], ",")
	for i := range days {
		days[i] = sundayAsZero(days[i])
	}
	meant := strings.Join(written[:len(written)-1], " ") + " " + strings.Join(days, ",")
	if _, err := cron.ParseStandard(meant); err != nil || meant == strings.Join(written, " ") {
		return p.Try
	}
	return fmt.Sprintf("write Sunday as 0: %q", meant)
}

// sundayAsZero spells out a day, or a range of days, that ends in 7.
func sundayAsZero(days string) string {
	if days == "7" {
		return "0"
	}
	var from, step int
	if _, err := fmt.Sscanf(days+"/1", "%d-7/%d", &from, &step); err != nil || from < 0 || step < 1 || step > 7 {
		return days
	}
	var list []string
	for day := from; day <= 7; day += step {
		list = append(list, strconv.Itoa(day%7))
	}
	return strings.Join(list, ",")
}
