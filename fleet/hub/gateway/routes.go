package gateway

import (
	"net/http"

	"golang.org/x/time/rate"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/siterekey"
	"github.com/atollhq/atoll/internal/contract/diskkey"
	"github.com/atollhq/atoll/internal/contract/spare"
)

// SiteRoutes returns the routes that sites, nodes and other replicas call. The caller mounts Reach.
func (g *Gateway) SiteRoutes() []route.Route {
	site, enrolment := route.Peer("a site, by its key"), route.Raw(g.enrol.ServeHTTP)
	petitionWrites := rate.NewLimiter(petitionWritesPerSecond, petitionWritesPerSecond)
	return []route.Route{{
		Pattern: "/v1/enrol", Summary: "Enrol a site",
		Caller: route.Peer("a site, with a token or an approval"), Handler: enrolment,
	}, {
		Pattern: "/v1/renew", Summary: "Renew a site's certificate",
		Caller: site, Handler: enrolment,
	}, {
		Pattern: "/v1/trust", Summary: "Get the hub's CAs before enrolling",
		Caller: route.Anyone(), Handler: enrolment,
	}, {
		Pattern: "POST " + siterekey.Path, Summary: "Check in during a site's rekey",
		Caller: site, Handler: enrolment,
	}, {
		Pattern: wire.PathChannel, Summary: "Open a site's channel",
		Caller: site, Handler: route.Raw(g.channel.ServeHTTP),
	}, {
		Pattern: wire.PathRescue, Summary: "Open a single server's rescue channel",
		Caller: site, Handler: route.Raw(g.rescues.listener.ServeHTTP),
	}, {
		Pattern: "GET " + wire.PathAddress, Summary: "Show the address from which the request came",
		Caller: route.Anyone(), Handler: route.Raw(channel.ServeAddress),
	}, {
		Pattern: "POST " + wire.PathVouch,
		Summary: "Report that the node with the site's channel has lost its uplink",
		Caller:  site, Handler: route.Raw(g.vouch),
	}, {
		Pattern: "POST " + wire.PathVerdict, Summary: "Report whether a site without a leader can trade",
		Caller: site, Handler: route.Raw(g.serverVerdict),
	}, {
		Pattern: "POST " + spare.Path, Summary: "Wait for approval as a spare machine",
		Caller: route.Anyone(), Handler: route.Raw(g.enrol.SpareHandler(g.auditSpareInstall).ServeHTTP),
	}, {
		Pattern: "GET " + diskkey.HubPath + "{site}",
		Summary: "Get the public key for the hub's share of a disk key",
		Caller:  route.Anyone(), Handler: route.Raw(g.diskShare),
	}, {
		Pattern: "POST " + diskkey.HubPath + "{site}", Summary: "Get the hub's share of a disk key",
		Caller: route.Peer("a locked node, by its signature"), Handler: route.Raw(g.diskShare),
	}, {
		Pattern: "POST " + diskkey.PetitionPath + "{site}", Summary: "Ask an administrator to unlock a node",
		Caller:  route.Anyone(),
		Handler: route.Raw(func(w http.ResponseWriter, r *http.Request) { g.servePlea(w, r, petitionWrites) }),
	}, {
		Pattern: "GET " + pathReplica + "{channel}/{path...}",
		Summary: "Pass a stream to a site that is connected to this replica",
		Caller:  route.Peer("another replica"), Handler: route.Raw(g.relayForReplica),
	}}
}

// EnrolmentRoutes returns the routes by which users admit and revoke sites.
func (g *Gateway) EnrolmentRoutes() []route.Route {
	return []route.Route{{
		Pattern: "GET /v1/enrol-tokens", Name: "listEnrolTokens", Summary: "List enrolment tokens",
		Caller: route.RBAC("list", "enroltokens"), Scope: route.NeedsRole, Session: true,
		Handler: route.List(g.listTokens),
	}, {
		Pattern: "POST /v1/enrol-tokens", Name: "createEnrolToken", Summary: "Create an enrolment token",
		Caller: route.RBAC("create", "enroltokens"), Scope: route.Refused, Session: true,
		Request: hubapi.NewToken{}, Handler: route.Created(g.createToken),
	}, {
		Pattern: "DELETE /v1/enrol-tokens/{id}", Name: "deleteEnrolToken", Summary: "Delete an enrolment token",
		Caller: route.RBAC("delete", "enroltokens"), Scope: route.Refused, Session: true,
		Handler: route.Action(g.deleteToken),
	}, {
		Pattern: "GET /v1/waiting", Name: "listWaiting",
		Summary: "List the sites and spares that wait for approval",
		Caller:  route.RBAC("get", "sites/enrolment"), Scope: route.Refused, Session: true,
		Handler: route.List(g.listWaiting),
	}, {
		Pattern: "POST /v1/waiting/{code}/approve", Name: "approveWaiting",
		Summary: "Approve a site or a spare. Only a spare's approval has a response body",
		Caller:  route.RBAC("create", "sites/enrolment").AndInHandler("the role admin at a site that gives a spare its token"),
		Scope:   route.Refused, Session: true,
		Request: hubapi.Approval{},
		Handler: route.Writes[hubapi.Approval](http.StatusOK, g.approveWaiting).OrNoContent(),
	}, {
		Pattern: "GET " + spare.Path, Name: "getSpareSeed",
		Summary: "Show what a spare needs to find and trust the hub",
		Caller:  route.RBAC("get", "sites/enrolment"), Scope: route.Refused, Handler: route.JSON(g.serveSpareSeed),
	}, {
		Pattern: "POST /v1/sites/{site}/revoke", Name: "revokeSite", Summary: "Revoke a site's key",
		Caller: route.RBAC("delete", "sites/enrolment"), Scope: route.PerSite, Region: route.AtRegion,
		Request: hubapi.Revocation{}, Handler: route.JSON(g.revokeSite),
	}}
}

// KeyRoutes returns users' routes about the keys of secrets, sites and disks.
func (g *Gateway) KeyRoutes() []route.Route {
	return []route.Route{{
		Pattern: "GET /v1/secrets/recipient", Name: "getSecretRecipient",
		Summary: "Show the public key to which secrets are encrypted",
		Query:   []route.Param{{Name: "team", Summary: "Show this team's key"}},
		Caller:  route.User("`get` on `sources`, the right to push, or a role in the team", g.cfg.Gate.Authenticate),
		Scope:   route.NeedsRole,
		Handler: route.JSON(g.recipient),
	}, {
		Pattern: "POST " + hubapi.SecretVariablesPath, Name: "encryptSecretVariables",
		Summary: "Encrypt the secret variables of sites for the repository",
		Caller:  route.User("", g.cfg.Gate.Authenticate).And("the right to push to the fleet's repository", g.mayPush),
		Scope:   route.Refused, Leader: true,
		Request: hubapi.SecretVariables{}, Handler: route.JSON(g.serveSecretVariables),
	}, {
		Pattern: "GET /v1/sites/{site}/rekey", Name: "getSiteRekey",
		Summary: "Show the progress of a site's rekey",
		Caller:  route.AtSite("get", access.View), Scope: route.PerSite, Region: route.Relay,
		Handler: route.JSON(g.serveRekeyStatus),
	}, {
		Pattern: "POST /v1/sites/{site}/rekey", Name: "rekeySite", Summary: "Order a site to replace its keys",
		Caller: route.RBAC("update", "sites").AndInHandler("the role admin at the site"), Scope: route.PerSite,
		Region:  route.AtRegion,
		Request: siterekey.Request{}, Handler: route.JSON(g.serveRekey),
	}, {
		Pattern: "GET /v1/sites/{site}/unlock", Name: "listLockedNodes",
		Summary: "List the nodes that ask to be unlocked",
		Caller:  route.AtSite("get", access.View), Scope: route.PerSite, Region: route.AtRegion,
		Handler: route.List(g.listPetitions),
	}, {
		Pattern: "POST /v1/sites/{site}/unlock", Name: "unlockNode", Summary: "Unlock a node's disk",
		Caller: route.AtSite("get", access.View).AndInHandler("the role admin at the site"), Scope: route.PerSite,
		Region:  route.AtRegion,
		Request: diskkey.Approval{}, Handler: route.Action(g.approvePetition),
	}}
}

// SessionRoutes returns the routes of shells, tunnels and their recordings.
func (g *Gateway) SessionRoutes() []route.Route { return g.sessions.Routes() }
