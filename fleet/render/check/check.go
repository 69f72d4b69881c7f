// Package check holds the push checks: what refuses a new commit, or warns its author, although the commit renders.
//
// Each check is one row in a list in this file. Package render runs the lists at their stages, and sees to it that no
// check refuses a commit that the hub has accepted, so a check never asks about that. A check reads a Commit and
// changes nothing that is rendered. Warnings are shown in the order of the rows. CONTRIBUTING.md says how to add one.
//
// The checks that need the renderer's engines or schemas are in package render: those of kinds and fields, of a team's
// bounds, of secrets in clear text, of files left from Flux, and of updates that a site could not carry out.
package check

// Stage is a point in a rendering at which checks run. The stages are in the order of the rendering.
type Stage int

const (
	// Targets is before any app is built. Commit has no variants yet, and its sites have no apps.
	Targets Stage = iota
	// Objects is when single objects are checked: see RunOnObject. The sites have no apps yet.
	Objects
	// Sites is when each site has its apps and their values. The plan shows the warnings of this stage first.
	Sites
	// Repository is after the scan for secrets, and the last stage for a commit that is refused already.
	Repository
	// Plan is when the bundles are made. Commit.Step compares them with the previous release.
	Plan
)

// commitChecks look at the commit as a whole.
var commitChecks = []struct {
	stage Stage
	run   func(*Commit)
}{
	{Targets, (*Commit).checkRequire},
	{Sites, (*Commit).warnOfCapacity},
	{Sites, (*Commit).warnOfExports},
	{Sites, (*Commit).checkEachSite}, // siteChecks and lineupChecks
	{Sites, (*Commit).checkDevices},
	{Sites, (*Commit).checkTeamsLAN},
	{Repository, (*Commit).warnOfSelectors},
	{Repository, (*Commit).warnOfTimeZones},
	{Plan, (*Commit).checkStorage},
}

// objectChecks look at one object that has passed its schema. The problems that they return refuse the commit.
var objectChecks = []objectCheck{
	onlyWarns((*Commit).warnOfCoreDNS),
	onlyWarns((*Commit).warnOfSubnets),
	onlyWarns((*Commit).checkTradeChecks),
	(*Commit).settingsProblems,
	(*Commit).serviceProblems,
	(*Commit).deviceProblems,
	(*Commit).clusterVersionProblems,
	(*Commit).confirmationProblems,
	(*Commit).certificateProblems,
}

// siteChecks are called for every site. A fleet may have ten thousand, so each check remembers the cases it has seen.
func siteChecks(c *Commit) []func(*Site) {
	return []func(*Site){
		newPortCheck(c).check,
		newCertificateCheck(c).check,
	}
}

// lineupChecks look at all objects of a site together, once for each distinct set of variants.
func lineupChecks(c *Commit) []lineupCheck {
	return []lineupCheck{
		{run: c.warnOfProfile, atAdopted: true},
		{run: c.warnOfAllReplicas, atAdopted: true},
		{run: c.warnOfFSGroups, atAdopted: true},
		{run: newPodSecurity(c).check},
		{run: c.warnOfIngresses},
		{run: c.warnOfLocalData},
		{run: c.checkAsynchronousPostgres},
		{run: refuseScratchData, atAdopted: true},
	}
}

// ownersChecks compare the commit of one owner with the apps of all others, in a fleet with teams.
var ownersChecks = []func(*ownersCheck){
	(*ownersCheck).checkConflicts,
	(*ownersCheck).warnOfQuotas,
	(*ownersCheck).warnOfSharedNamespaces,
	(*ownersCheck).warnOfWideAntiAffinity,
	(*ownersCheck).warnOfJointCapacity,
}
