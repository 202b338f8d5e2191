package lifecycle

import "github.com/skshohagmiah/bucketdb/server/api"

// RESTRules returns the rules as the REST API has them.
func (l *Configuration) RESTRules() []api.LifecycleRule {
	rules := make([]api.LifecycleRule, len(l.Rules))
	for i := range l.Rules {
		d, r := &l.Rules[i], &rules[i]
		c := d.Selection()
		r.ID, r.Off, r.Prefix, r.Above, r.Below = d.ID, d.Status == Disabled, c.KeyPrefix(), c.Above, c.Below
		for _, t := range c.Tags {
			if r.Tags == nil {
				r.Tags = map[string]string{}
			}
			r.Tags[t.Key] = t.Value
		}
		if e := d.Expiration; e != nil {
			r.Markers = e.Markers
			if e.Days != nil {
				r.Days = *e.Days
			}
			if e.Date != nil {
				r.Date = *e.Date
			}
		}
		if v := d.Noncurrent; v != nil {
			if r.VersionDays = v.Days; v.Newer != nil {
				r.KeepVersions = *v.Newer
			}
		}
		if d.Abort != nil {
			r.UploadDays = d.Abort.Days
		}
	}
	return rules
}
