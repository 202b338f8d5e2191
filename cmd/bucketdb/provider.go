package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func (a *app) providerCommand() *cobra.Command {
	c := &cobra.Command{Use: "provider", Short: "Set up single sign-on with OpenID Connect providers"}
	c.AddCommand(a.providerSetCommand(), a.providerGrantCommand(), a.providerLimitCommand(), a.providerListCommand(), a.providerExplainCommand(),
		a.clientCommand(&cobra.Command{Use: "rm NAME", Short: "Remove a provider with its rules, and end its sessions"}, 1,
			func(ctx context.Context, client *api.Client, args []string) error {
				return adviseOnProvider(client.RemoveProvider(ctx, args[0]))
			}))
	return c
}

// adviseOnProvider replaces the standard advice about a missing name, which speaks of objects.
func adviseOnProvider(err error) error {
	if object.IsKind(err, object.KindNotFound) {
		return cli.Advise(err, "Nothing was changed.")
	}
	return err
}

func (a *app) providerSetCommand() *cobra.Command {
	var (
		s              api.ProviderSettings
		secretFile, ca string
		longest        time.Duration
		replace        bool
	)
	c := &cobra.Command{
		Use:   "set NAME ISSUER",
		Short: "Add a provider, or replace its settings",
		Long: `Add an OpenID Connect provider, or replace all of its settings. Its rules are kept. The node first
checks that it can reach the provider. Users are named NAME:SUBJECT, so a name stays with its issuer
for ever. Nobody gets anything until 'bucketdb provider grant' adds a rule. The command fails if you
omit a setting that the provider has, unless --replace removes it.

  bucketdb provider set corp https://id.example/realms/main --client-id bucketdb \
    --dashboard-url https://store.example:9080/`,
	}
	a.clientCommand(c, 2, func(ctx context.Context, client *api.Client, args []string) (err error) {
		if longest <= 0 || longest%time.Second != 0 {
			return cli.Usagef("--max-session is %v: give a positive number of whole seconds", longest)
		}
		s.Issuer, s.MaxSession = args[1], int64(longest/time.Second)
		if s.ClientSecret, err = wordIn(secretFile); err != nil {
			return err
		}
		if s.CA, err = wordIn(ca); err != nil {
			return err
		}
		if !replace {
			if err := checkProviderKept(ctx, c, client, args[0]); err != nil {
				return err
			}
		}
		return client.SetProvider(ctx, args[0], s)
	})
	f := c.Flags()
	f.StringVar(&s.ClientID, "client-id", "", "`ID` of the cluster's client at the provider; people need it to sign in")
	f.StringVar(&secretFile, "client-secret-file", "", "`FILE` with that client's secret, unless the client is public")
	f.StringArrayVar(&s.Audiences, "audience", nil, "also accept tokens for this `AUDIENCE`; can be repeated")
	f.StringArrayVar(&s.Scopes, "scope", nil, "request this `SCOPE` besides openid, such as profile or groups; can be repeated")
	f.StringArrayVar(&s.DashboardURLs, "dashboard-url", nil, "`URL` of the dashboard, to which the provider sends browsers back; can be repeated")
	f.StringVar(&ca, "provider-ca-file", "", "`FILE` with the CA certificates that the nodes trust for the provider, instead of the system's")
	f.DurationVar(&longest, "max-session", defaultMaxSession, "longest `TIME` for which temporary credentials are valid")
	f.BoolVar(&replace, "replace", false, "remove the settings that are not given")
	return c
}

const defaultMaxSession = 12 * time.Hour

// checkProviderKept fails if the command line omits a setting that the provider has.
func checkProviderKept(ctx context.Context, c *cobra.Command, client *api.Client, name string) error {
	list, err := client.Providers(ctx)
	i := slices.IndexFunc(list.Providers, func(p api.Provider) bool { return p.Name == name })
	if err != nil || i < 0 {
		return err
	}
	old := list.Providers[i].Settings
	longest := time.Duration(old.MaxSession) * time.Second
	return refuseOmitted(c, "provider "+name,
		storedPart{"client-id", old.ClientID != ""}, storedPart{"client-secret-file", list.Providers[i].HasSecret},
		storedPart{"audience", len(old.Audiences) > 0}, storedPart{"scope", len(old.Scopes) > 0},
		storedPart{"dashboard-url", len(old.DashboardURLs) > 0}, storedPart{"provider-ca-file", old.CA != ""},
		storedPart{"max-session", longest != 0 && longest != defaultMaxSession})
}

func (a *app) providerGrantCommand() *cobra.Command {
	c := a.clientCommand(&cobra.Command{
		Use:   "grant NAME BUCKET read|write|owner|none CLAIM=VALUE...",
		Short: "Give a role to the identities that have some claims",
		Long: `Give a role on a bucket, or on '*', to every identity whose token has all of these claims. A claim
that is a list must contain the value. A value that ends in * is a prefix, and dots in a claim's name
lead into objects. The role none removes the rule.

  bucketdb provider grant corp photos write groups=editors
  bucketdb provider grant k8s models read 'sub=system:serviceaccount:serving:*'`,
	}, 0, func(ctx context.Context, client *api.Client, args []string) error {
		claims, err := parseClaims(args[3:])
		if err != nil {
			return err
		}
		rule := api.Rule{Bucket: api.Name(args[1]), Role: args[2], Claims: claims}
		return adviseOnProvider(client.SetRule(ctx, args[0], rule))
	})
	c.Args = asUsage(cobra.MinimumNArgs(4))
	return c
}

func parseClaims(args []string) (map[string]string, error) {
	claims := map[string]string{}
	for _, arg := range args {
		name, value, ok := strings.Cut(arg, "=")
		if _, twice := claims[name]; !ok || twice {
			return nil, cli.Usagef("%q is not CLAIM=VALUE, or names a claim for the second time", arg)
		}
		claims[name] = value
	}
	return claims, nil
}

func claimsText(values map[string]string) string {
	var claims []string
	for _, name := range slices.Sorted(maps.Keys(values)) {
		claims = append(claims, cli.Quote(name+"="+values[name]))
	}
	return strings.Join(claims, " ")
}

func (a *app) providerListCommand() *cobra.Command {
	return shown(a, &cobra.Command{Use: "list", Aliases: []string{"ls"}, Short: "List the providers and their rules, without secrets"},
		(*api.Client).Providers, func(list api.Providers) error {
			w := columns(a.io.out)
			for i, p := range list.Providers {
				if i > 0 {
					fmt.Fprintln(w)
				}
				printProvider(w, p)
			}
			return w.Flush()
		})
}

func printProvider(w io.Writer, p api.Provider) {
	s, client := p.Settings, p.Settings.ClientID
	if p.HasSecret {
		client += ", with a secret"
	}
	for _, row := range [][2]string{{"provider", p.Name}, {"issuer", s.Issuer}, {"client", client}, {"audiences", strings.Join(s.Audiences, " ")},
		{"scopes", strings.Join(s.Scopes, " ")}, {"dashboard", strings.Join(s.DashboardURLs, " ")},
		{"max session", (time.Duration(s.MaxSession) * time.Second).String()}} {
		if row[1] != "" {
			fmt.Fprintf(w, "%s\t%s\n", row[0], cli.Quote(row[1]))
		}
	}
	for _, r := range p.Rules {
		fmt.Fprintf(w, "rule\t%s:%s for %s\n", cli.Quote(r.Bucket), r.Role, claimsText(r.Claims))
	}
	for _, l := range p.Limits {
		fmt.Fprintf(w, "limits\t%s for %s\n", limitsText(l.Limits), claimsText(l.Claims))
	}
}

func (a *app) providerExplainCommand() *cobra.Command {
	c := a.clientCommand(&cobra.Command{
		Use:   "explain FILE",
		Short: "Say what an ID token would get, and why",
		Long: `Say what the ID token in FILE would get, and why. With - it is read from standard input. No
credentials are issued. The exit code is 1 if the token would be refused.`,
	}, 1, func(ctx context.Context, client *api.Client, args []string) error {
		token, err := a.readToken(args[0])
		if err != nil {
			return err
		}
		e, err := client.ExplainToken(ctx, token)
		switch {
		case err != nil:
			return err
		case a.asJSON:
			err = a.printJSON(e)
		default:
			err = a.printExplanation(e)
		}
		if err == nil && e.Refusal != "" {
			err = errors.New("it would be refused: " + e.Refusal)
		}
		return err
	})
	c.Flags().BoolVar(&a.asJSON, "json", false, "print JSON")
	return c
}

func (a *app) readToken(path string) (string, error) {
	if path != "-" {
		return wordIn(path)
	}
	text, err := io.ReadAll(io.LimitReader(a.io.in, 1<<20))
	return strings.TrimSpace(string(text)), err
}

func (a *app) printExplanation(e api.Explanation) error {
	w := columns(a.io.out)
	if e.User != "" {
		fmt.Fprintf(w, "user\t%s\ntoken expires\t%s\n", userText(e.User, e.Person), e.Expires.Local().Format(time.DateTime))
	}
	for _, o := range e.Rules {
		if rule := cli.Quote(o.Rule.Bucket) + ":" + o.Rule.Role + " for " + claimsText(o.Rule.Claims); o.Matches {
			fmt.Fprintf(w, "matches\t%s\n", rule)
		} else {
			fmt.Fprintf(w, "does not match\t%s: %s\n", rule, cli.Quote(o.Reason))
		}
	}
	for _, g := range e.Grants {
		fmt.Fprintf(w, "gets\t%s:%s\n", cli.Quote(g.Bucket), g.Role)
	}
	return w.Flush()
}

func (a *app) userRevokeCommand() *cobra.Command {
	var all bool
	c := a.clientCommand(&cobra.Command{
		Use:   "revoke {USER | --all}",
		Short: "End all temporary credentials and logins of a user, or of all users",
		Long: `End all temporary credentials and logins of a user, and the links made with them. USER is a local
user, or PROVIDER:SUBJECT as in the audit log; an email address is not a subject. Permanent keys
stay valid, and the user can sign in again unless the provider or its rules prevent that.

--all replaces the cluster's secret behind temporary credentials, as is due when a node's disks have
left your control. Dashboard logins with a permanent key stay valid until that key is rotated,
and a valid ID token still begins a new session.`,
	}, 1, func(ctx context.Context, client *api.Client, args []string) error {
		if all {
			return client.RevokeAllSessions(ctx)
		}
		return adviseOnProvider(client.RevokeSessions(ctx, args[0]))
	})
	c.Args = func(_ *cobra.Command, args []string) error {
		if all && len(args) != 0 || !all && len(args) != 1 {
			return cli.Usagef("give either one user or --all")
		}
		return nil
	}
	c.Flags().BoolVar(&all, "all", false, "end the temporary credentials of all users")
	return c
}
