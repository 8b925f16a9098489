/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Creating, joining and leaving a cluster, and the addresses of its hosts. */
#include <arpa/inet.h>
#include <fnmatch.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <stdio.h>

#include "cluster/config/volumes.h"
#include "cluster/private.h"

#define TOKEN_LIFETIME_S 900u
#define MAX_TOKEN_LIFETIME_S 86400u
#define JOIN_WAIT_S 60u
#define JOIN_TIMEOUT_MS 60000u

static pthread_mutex_t setup_mutex = PTHREAD_MUTEX_INITIALIZER;

static int check_name(const char *name, struct err *err)
{
	if (strlen(name) > HOST_NAME_MAX || fnmatch("[a-zA-Z0-9]*([a-zA-Z0-9._-])", name, FNM_EXTMATCH))
		return err_set(
			err, ERR_INVALID,
			"\"%s\" is not a valid name; use up to 64 letters, digits, dots, hyphens and underscores",
			name);
	return 0;
}

int cluster_check_host_name(const char *name, struct err *err)
{
	if (strcmp(name, "none") == 0)
		return err_set(err, ERR_INVALID, "\"none\" stands for no host in commands; choose another name");
	return check_name(name, err);
}

/* 0: not an address that other hosts could use. */
static int address_family(const char *address)
{
	struct in6_addr a = IN6ADDR_ANY_INIT;
	const int family = strchr(address, ':') ? AF_INET6 : AF_INET;

	return inet_pton(family, address, &a) == 1 && !IN6_IS_ADDR_UNSPECIFIED(&a) ? family : 0;
}

static int choose_address(struct vm_call *c, json_t *host)
{
	const char *given = js_string(c->args, "address");
	char text[INET_ADDRSTRLEN] = "";
	struct ifaddrs *all = NULL;
	unsigned n = 0;

	(void)getifaddrs(&all);
	for (const struct ifaddrs *a = all; a; a = a->ifa_next)
		if (a->ifa_addr && a->ifa_addr->sa_family == AF_INET &&
		    (a->ifa_flags & (IFF_UP | IFF_LOOPBACK)) == IFF_UP)
			n += inet_ntop(AF_INET, &((struct sockaddr_in *)(void *)a->ifa_addr)->sin_addr, text,
				       sizeof(text)) != NULL;
	freeifaddrs(all);
	if (!given && n != 1)
		return err_set(c->err, ERR_INVALID,
			       "this host has %u IPv4 addresses; choose the one for the cluster with --address", n);
	js_str(host, "address", given ?: text);
	return address_family(given ?: text)
		       ? 0
		       : err_set(c->err, ERR_INVALID, "\"%s\" is not an IP address of this host", given ?: text);
}

int cluster_check_address(struct vm_call *c)
{
	json_auto_t *host = json_object();

	return choose_address(c, host);
}

static int choose_cpu_model(struct vm_call *c, char model[HV_CPU_MODEL_MAX])
{
	const char *given = js_string(c->args, "cpu_model");
	int r;

	if (given) {
		snprintf(model, HV_CPU_MODEL_MAX, "%s", given);
		return cluster_check_cpu_model(c, given);
	}
	r = hv_cpu_newest(HV_ACCEL_AUTO, NULL, model, c->err);
	if (!r)
		vm_warn(c,
			"VMs get the CPU model %s, the newest that this host supports; "
			"an older host can join after 'hv cluster set --cpu-model'",
			model);
	return r;
}

static int check_baseline(const json_t *config, struct err *err)
{
	const char *model = js_string(json_object_get(config, "settings"), "cpu_model") ?: "";
	struct hv_cpu_support cpu;
	char lower[HV_CPU_MODEL_MAX];
	int r = hv_cpu_examine(HV_ACCEL_AUTO, NULL, model, &cpu, err);

	if (r || (cpu.level && !*cpu.missing))
		return r;
	r = hv_cpu_newest(HV_ACCEL_AUTO, cpu.level ? model : NULL, lower, err);
	if (r)
		return r;
	return err_set(err, ERR_REFUSED,
		       "this host cannot run the cluster's CPU model %s; "
		       "run 'hv cluster set --cpu-model %s' "
		       "on a member, and join again (%s: %.200s)",
		       model, lower, cpu.level ? "missing features" : "QEMU",
		       cpu.level ? cpu.missing : "no such model");
}

static int check_address(json_t *hosts, const char *name, const char *key, const char *address, struct err *err)
{
	const char *other;
	json_t *entry;

	if (!address_family(address))
		return err_set(err, ERR_INVALID, "\"%s\" is not an IP address", address);
	json_object_foreach(hosts, other, entry) {
		const bool same = strcmp(other, name) == 0;
		const bool link = js_is(entry, "address", address) || js_is(entry, "second_address", address);

		if (same ? link && !js_is(entry, key, address) && strcmp(key, "migration_address") != 0
			 : link || js_is(entry, "migration_address", address))
			return err_set(err, ERR_EXISTS, "host %s has the address %s; choose another", other, address);
		if (!same && js_string(entry, key) && address_family(address) != address_family(js_string(entry, key)))
			return err_set(err, ERR_INVALID,
				       "all hosts must use the same IP version; choose another address");
	}
	return 0;
}

static int add_host(json_t *config, const json_t *host, struct err *err)
{
	static const char *const copied[] = { "address", "second_address", "fingerprint",
					      "cpus",	 "cpu_mhz",	   "memory_bytes" };
	const char *name = js_string(host, "name") ?: "", *address = js_string(host, "address") ?: "", *key;
	const char *second = js_string(host, "second_address");
	json_t *hosts = json_object_get(config, "hosts"), *entry;
	int r;

	json_object_foreach(hosts, key, entry) {
		if (str_equal(key, vm_host_find(config, name).name) || js_is(entry, "address", address) ||
		    js_is(entry, "fingerprint", js_string(host, "fingerprint")))
			return err_set(err, ERR_EXISTS,
				       "host %s has the same name, address or certificate; "
				       "change it, or use 'hv cluster remove %s'",
				       key, key);
	}
	r = check_address(hosts, name, "address", address, err);
	if (!r && second)
		r = check_address(hosts, name, "second_address", second, err);
	if (!r)
		r = cluster_capabilities_admit(config, host, err);
	if (r)
		return r;
	if (json_object_size(hosts) == PLAN_MAX_HOSTS)
		return err_set(err, ERR_RANGE, "a cluster has at most %d hosts", PLAN_MAX_HOSTS);
	js_u64(config, "last_host_id", js_number(config, "last_host_id") + 1);
	entry = js_obj(hosts, name);
	js_u64(entry, "id", js_number(config, "last_host_id"));
	for (size_t i = 0; i < ARRAY_LEN(copied); i++)
		json_object_set(entry, copied[i], json_object_get(host, copied[i]));
	return check_name(name, err);
}

/* @enter sets "dir" and "config" of @member. */
static int become_member(struct vm_call *c, int (*enter)(struct vm_call *c, json_t *host, json_t *member))
{
	json_auto_t *host = vm_host_capacity(), *member = json_pack("{s:i}", "version", CLUSTER_VERSION),
		    *current = NULL;
	char fingerprint[DIGEST_TEXT] = "";
	int r;

	json_object_set(host, "name", json_object_get(c->args, "host_name"));
	json_object_set(host, "second_address", json_object_get(c->args, "second_address"));
	json_object_set_new(host, "capabilities", vm_capabilities_own());
	js_str(member, "host", js_string(host, "name"));
	pthread_mutex_lock(&setup_mutex);
	current = shared_get(&cluster_state.member);
	r = current ? err_set(c->err, ERR_EXISTS, "this host is already in a cluster; see 'hv cluster leave'") : 0;
	if (!r)
		r = check_name(js_string(host, "name"), c->err);
	if (!r)
		r = choose_address(c, host);
	if (!r && js_is(host, "second_address", js_string(host, "address")))
		r = err_set(c->err, ERR_INVALID, "the second address must be on another network than the first");
	if (!r)
		r = tls_identity(fingerprint, c->err);
	js_str(host, "fingerprint", fingerprint);
	if (!r)
		r = peer_listen(host, false, c->err);
	if (!r)
		r = enter(c, host, member);
	if (!r)
		r = member_set(member, c->err);
	if (!r && vm_settings_enter_cluster(c, json_object_get(member, "config")))
		vm_warn(c, "this host's own settings are removed when its daemon next starts: %s", c->err->msg);
	if (r && !current)
		(void)peer_listen(NULL, false, NULL);
	pthread_mutex_unlock(&setup_mutex);
	if (r)
		return r;
	r = vm_registry_publish(c);
	cluster_warn_of_unprotected(c);
	rules_warn_of_absent_hosts(c);
	return r;
}

static int check_mounted(const char *dir, struct err *err)
{
	json_auto_t *datastores = usable_datastores();

	if (datastore_above(datastores, dir))
		return volumes_check_shared(dir, err);
	return err_set(err, ERR_NOT_FOUND,
		       "%s is not on a writable datastore of this host; "
		       "add the datastore with the same mount point on all hosts",
		       dir);
}

static int write_first_config(struct vm_call *c, const json_t *member)
{
	LOCK_AUTO struct hv_lock *lock = NULL;
	json_auto_t *old = NULL;
	char path[PATH_MAX];
	int r = vm_make_private_dir(js_string(member, "dir"), c->err);

	if (!r)
		r = cluster_lock(member, "config", c->progress, &lock, c->err);
	if (r)
		return r;
	r = vm_json_read(shared_path(path, member, "config.json"), CLUSTER_VERSION, &old, c->err);
	if (json_object_size(json_object_get(old, "hosts")))
		return err_set(c->err, ERR_EXISTS,
			       "this datastore already has a cluster; "
			       "join it, or use 'hv cluster adopt' if its hosts are gone");
	if (r && r != -ENOENT)
		return r;
	r = document_copy_all(c, NULL, member);
	if (r)
		return r;
	return vm_json_write(path, json_object_get(member, "config"), c->err);
}

static int create(struct vm_call *c, json_t *host, json_t *member)
{
	const char *name = js_string(c->args, "name") ?: "cluster";
	char model[HV_CPU_MODEL_MAX], root[PATH_MAX], dir[PATH_MAX], id[DIGEST_TEXT];
	json_t *config;
	int r = check_name(name, c->err);

	if (!r)
		r = choose_cpu_model(c, model);
	if (!r)
		r = vm_resolve_dir(c, js_string(c->args, "dir"), root);
	if (!r)
		r = check_mounted(path_format(dir, "%s/" CLUSTER_DIRECTORY, root), c->err);
	if (!r)
		r = random_text(id, c->err);
	if (r)
		return r;
	config = json_pack("{s:i, s:s, s:s, s:i, s:i, s:{}, s:{}, s:{}, s:{}}", "version", CLUSTER_VERSION, "id", id,
			   "name", name, "generation", 1, "last_vm_id", VM_FIRST_CLUSTER_NUMBER, "hosts", "vms",
			   "rules", "tokens");
	json_object_set_new(config, "settings", cluster_default_settings());
	js_str(json_object_get(config, "settings"), "cpu_model", model);
	js_bool(json_object_get(config, "settings"), "ha_default", js_flag(c->args, "ha_default"));
	vm_settings_found_cluster(c->env, config);
	js_str(member, "dir", dir);
	json_object_set_new(member, "config", config);
	r = add_host(config, host, c->err);
	if (!r)
		r = cluster_key_create(config, c->err);
	if (!r)
		r = write_first_config(c, member);
	return r;
}

static int op_create(struct vm_call *c)
{
	int r = become_member(c, create);

	if (r)
		return r;
	return vm_run_step(c, "cluster.status", NULL);
}

/* ---- tokens: "ADDRESS FINGERPRINT SECRET DIRECTORY" in Base64.  The configuration has the secret's hash. ---- */

static int add_token(struct vm_call *c, json_t *config)
{
	json_auto_t *member = shared_get(&cluster_state.member);
	const json_t *self = json_object_get(json_object_get(config, "hosts"), js_string(member, "host"));
	json_t *tokens = json_object_get(config, "tokens"), *expiry;
	char secret[DIGEST_TEXT], hash[DIGEST_TEXT], text[PATH_MAX];
	int r = check_host(member, js_string(member, "host") ?: "", c->err);
	const char *key;
	void *next;

	if (!r)
		r = random_text(secret, c->err);
	if (r)
		return r;
	json_object_foreach_safe(tokens, next, key, expiry)
		if (json_integer_value(expiry) < (json_int_t)clock_wall_s())
			json_object_del(tokens, key);
	digest_text(secret, strlen(secret), hash);
	js_u64(tokens, hash, js_number(c->result, "expires"));
	path_format(text, "%s %s %s %s", js_string(self, "address"), js_string(self, "fingerprint"), secret,
		    js_string(member, "dir"));
	json_object_set_new(c->result, "token", base64_encode(text, strlen(text)));
	return 0;
}

static int op_token(struct vm_call *c)
{
	const uint64_t lifetime =
		json_object_get(c->args, "expires") ? js_number(c->args, "expires") : TOKEN_LIFETIME_S;
	int r;

	if (!lifetime || lifetime > MAX_TOKEN_LIFETIME_S)
		return err_set(c->err, ERR_RANGE, "a token expires after 1 to %u seconds", MAX_TOKEN_LIFETIME_S);
	js_u64(c->result, "expires", clock_wall_s() + lifetime);
	r = corosync_check(c->err);
	if (r)
		return r;
	return config_edit(c, true, add_token);
}

static int check_token(struct vm_call *c, const json_t *config, char hash[DIGEST_TEXT])
{
	digest_text(js_string(c->args, "secret"), strlen(js_string(c->args, "secret")), hash);
	if (js_number(json_object_get(config, "tokens"), hash) > clock_wall_s())
		return 0;
	return err_set(c->err, ERR_ACCESS,
		       "the token has expired or was already used; get another with 'hv cluster token'");
}

static int redeem_token(struct vm_call *c, json_t *config)
{
	char hash[DIGEST_TEXT];
	int r = check_token(c, config, hash);

	if (!r)
		r = add_host(config, c->args, c->err);
	json_object_del(json_object_get(config, "tokens"), hash);
	return r;
}

int setup_admit(json_t *request, const char *fingerprint, json_t *reply, struct err *err)
{
	struct vm_call c = { .env = cluster_state.env, .args = request, .err = err };
	json_auto_t *member = shared_get(&cluster_state.member);
	json_auto_t *key = json_object();
	char hash[DIGEST_TEXT];
	/* The local copy is checked first, so that a stranger causes no datastore I/O. */
	int r = check_token(&c, json_object_get(member, "config"), hash);

	js_str(request, "fingerprint", fingerprint);
	if (!r)
		r = cluster_key_put(key, err);
	if (!r)
		r = config_edit(&c, true, redeem_token);
	if (!r) {
		json_object_update(reply, key);
		hostd_event(cluster_state.hostd, "host.joined", js_string(request, "name"), "joined the cluster");
	}
	return r;
}

static int join(struct vm_call *c, json_t *host, json_t *member)
{
	json_auto_t *token = base64_decode(js_string(c->args, "token")), *issuer = NULL, *reply = NULL, *before = NULL,
		    *config = NULL;
	char address[INET6_ADDRSTRLEN], fingerprint[DIGEST_TEXT], secret[DIGEST_TEXT], path[PATH_MAX];
	int r;

	if (sscanf(json_string_value(token) ?: "", "%45s %64s %64s %4095[^\n]", address, fingerprint, secret, path) !=
		    4 ||
	    !str_ends_nocase(path, CLUSTER_DIRECTORY))
		return err_set(c->err, ERR_INVALID,
			       "this is not a complete token; copy the output of 'hv cluster token'");
	js_str(member, "dir", path);
	js_str(host, "secret", secret);
	issuer = json_pack("{s:s, s:s}", "address", address, "fingerprint", fingerprint);
	r = corosync_check(c->err);
	if (!r)
		r = check_mounted(path, c->err);
	if (!r)
		r = vm_json_read(shared_path(path, member, "config.json"), CLUSTER_VERSION, &before, c->err);
	if (!r)
		r = check_baseline(before, c->err);
	if (!r)
		r = peer_open(issuer, host, JOIN_TIMEOUT_MS, &reply, NULL, c->err);
	if (!r)
		r = vm_json_read(path, CLUSTER_VERSION, &config, c->err);
	json_object_set(member, "config", config);
	if (!r && check_host(member, js_string(host, "name"), NULL))
		r = err_set(c->err, ERR_REFUSED,
			    "this host has only a copy of the cluster's datastore; mount the original, and "
			    "run 'hv cluster remove %s' on a member",
			    js_string(host, "name"));
	if (r)
		return r;
	return cluster_key_save(js_string(reply, "authkey") ?: "", c->err);
}

static int op_join(struct vm_call *c)
{
	const int r = become_member(c, join);

	for (unsigned waited = 0; !r; waited++) {
		json_auto_t *reports = shared_get(&cluster_state.reports);

		sleep(1); /* also after the first report: the others are on their way */
		if (json_object_size(reports) > 1 && cluster_state.quorate)
			break;
		if (waited == JOIN_WAIT_S ||
		    !progress_report(c->progress, "wait for the other hosts", waited, 0, "s")) {
			vm_warn(c, "this host has joined, but Corosync has not connected yet; "
				   "allow UDP port 5405 between the hosts");
			break;
		}
	}
	if (r)
		return r;
	return vm_run_step(c, "cluster.status", NULL);
}

/* ---- adopting ---- */

/* A former host that returns finds that it was removed. */
static int adopt(struct vm_call *c, json_t *host, json_t *member)
{
	LOCK_AUTO struct hv_lock *lock = NULL;
	char root[PATH_MAX], path[PATH_MAX];
	json_t *config;
	int r = vm_resolve_dir(c, js_string(c->args, "dir"), root);

	if (r)
		return r;
	js_str(member, "dir", path_format(path, "%s/" CLUSTER_DIRECTORY, root));
	r = check_mounted(path, c->err);
	if (!r)
		r = adoption_open(c, member, &lock);
	if (r)
		return r;
	config = json_object_get(member, "config");
	if (check_baseline(config, NULL))
		vm_warn(c, "this host cannot run the cluster's CPU model; change it with 'hv cluster set --cpu-model'");
	js_obj(config, "hosts");
	vm_registry_tidy(config);
	js_obj(config, "tokens");
	json_object_del(config, "restored");
	js_u64(config, "generation", js_number(config, "generation") + CLUSTER_LOST_EDITS);
	r = add_host(config, host, c->err);
	if (!r)
		r = cluster_key_create(config, c->err);
	if (r)
		return r;
	return vm_json_write(shared_path(path, member, "config.json"), config, c->err);
}

static int op_adopt(struct vm_call *c)
{
	const int r = become_member(c, adopt);

	if (r)
		return r;
	return vm_run_step(c, "cluster.status", NULL);
}

/* ---- leaving ---- */

static int remove_host(struct vm_call *c, json_t *config)
{
	json_auto_t *member = shared_get(&cluster_state.member);
	const struct vm_host host = vm_host_by_name(config, js_string(c->result, "host"));

	if (host.name && !js_is(c->result, "uid", host.uid))
		return err_set(c->err, ERR_STALE, "another host has the name %s now; see 'hv cluster status'",
			       host.name);
	if (!host.name && vm_host_by_uid(config, js_string(c->result, "uid")).name)
		return err_set(c->err, ERR_STALE, "the host has just been renamed; see 'hv cluster status'");
	json_object_del(json_object_get(config, "hosts"), js_string(c->result, "host"));
	js_str(config, "last_removed", js_string(c->result, "host"));
	return json_object_size(json_object_get(config, "hosts")) ? 0 : document_copy_all(c, member, NULL);
}

/* Names the host in the result, and describes it for the search of its users. */
static struct vm_thing note_host(struct vm_call *c, const json_t *member, const char *name)
{
	const struct vm_host host = vm_host_by_name(json_object_get(member, "config"), name);

	js_str(c->result, "host", name);
	js_str(c->result, "uid", host.uid);
	return (struct vm_thing){ .kind = VM_THING_HOST, .id = js_string(c->result, "uid"), .name = name };
}

/* "force" has another meaning here. */
static int check_can_leave(struct vm_call *c, const struct vm_thing *host)
{
	VM_USERS_AUTO struct vm_users users = { 0 };
	const int r = vm_users_find(c, host, &users);

	return r ? r : vm_users_refuse(c, &users, "host %s cannot leave", host->name);
}

static int op_leave(struct vm_call *c)
{
	json_auto_t *member = NULL, *running = vm_running(c->env);
	const int r = member_require(false, &member, c->err);
	const bool last = json_object_size(config_part(member, "hosts")) == 1;
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	struct vm_thing host;

	if (r)
		return r;
	host = note_host(c, member, js_string(member, "host"));
	if (js_flag(c->args, "force")) {
		member_clear(VM_DEPARTURE_FORCED, NULL);
		if (check_datastore(member, c->err) || document_copy_all(c, member, NULL))
			vm_warn(c, "the backup results and the update baseline are not carried over: %s", c->err->msg);
		vm_warn(c, "the cluster still lists this host; run 'hv cluster remove %s' on a member",
			js_string(member, "host"));
		return 0;
	}
	VM_REGISTRY_FOREACH(registry, vm)
		if (!last && vm->shared && json_object_get(running, vm->vmx))
			return err_set(c->err, ERR_BUSY,
				       "cannot leave: %s runs on this host; use 'hv host maintenance enter' first",
				       vm->name);
	if ((!last && check_can_leave(c, &host)) || vm_registry_publish(c))
		return -c->err->errnum;
	cluster_activity_hand_over(js_string(member, "host"));
	return config_edit(c, false, remove_host);
}

/* Needs no quorum, because this is how the survivors regain it. */
static int op_remove(struct vm_call *c)
{
	const char *name = js_string(c->args, "host");
	json_auto_t *member = NULL, *beating = shared_get(&cluster_state.beating);
	int r = member_require(false, &member, c->err);
	struct vm_thing host;
	char what[PATH_MAX];

	if (!r)
		r = check_host(member, name, c->err);
	if (!r && (json_object_get(beating, name) || !peer_ask(name, "peer.report", NULL, NULL, NULL)))
		return err_set(c->err, ERR_BUSY,
			       "host %s is still running; use 'hv cluster leave' there, or power it off", name);
	if (r)
		return r;
	host = note_host(c, member, name);
	r = vm_thing_check_unused(c, &host, path_format(what, "cannot remove host %s", name));
	if (!r)
		r = config_edit(c, false, remove_host);
	if (!r)
		rules_warn_of_absent_hosts(c);
	return r;
}

/* ---- addresses ---- */

static int change_address(struct vm_call *c, json_t *config)
{
	const char *name = js_string(c->args, "host"), *address = js_string(c->args, "address");
	const char *key = js_flag(c->args, "second")	  ? "second_address"
			  : js_flag(c->args, "migration") ? "migration_address"
							  : "address";
	json_t *hosts = json_object_get(config, "hosts"), *host = json_object_get(hosts, name), *other;
	int r;

	if (!host)
		return err_set(c->err, ERR_NOT_FOUND, "the cluster has no host \"%s\"; see 'hv cluster status'", name);
	if (js_flag(c->args, "second") && js_flag(c->args, "migration"))
		return err_set(c->err, ERR_INVALID,
			       "--second and --migration are separate settings; change one at a time");
	if (strcmp(key, "address") != 0 && strcmp(address, "none") == 0) {
		json_object_del(host, key);
		return 0;
	}
	r = check_address(hosts, name, key, address, c->err);
	js_str(host, key, address);
	json_object_foreach(js_flag(c->args, "second") ? hosts : NULL, name, other)
		if (!js_string(other, key))
			vm_warn(c, "Corosync uses the second link once host %s has a second address, too", name);
	return r;
}

static bool is_address(const struct sockaddr *assigned, const char *address)
{
	const struct sockaddr_in6 *v6 = (const void *)assigned;
	const struct sockaddr_in *v4 = (const void *)assigned;
	struct in6_addr wanted;

	if (!assigned || inet_pton(assigned->sa_family, address, &wanted) != 1)
		return false;
	if (assigned->sa_family == AF_INET6)
		return IN6_ARE_ADDR_EQUAL(&v6->sin6_addr, &wanted) && !IN6_IS_ADDR_LOOPBACK(&wanted);
	if (ntohl(v4->sin_addr.s_addr) >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET)
		return false;
	return !memcmp(&v4->sin_addr, &wanted, sizeof(v4->sin_addr));
}

/* The loopback interface counts, because a host in a routed network can have its address there. */
static int op_has_address(struct vm_call *c)
{
	struct ifaddrs *all;
	bool found = false;

	if (getifaddrs(&all))
		return err_sys(c->err, errno, "cannot list the addresses of this host");
	for (const struct ifaddrs *a = all; a; a = a->ifa_next)
		found |= is_address(a->ifa_addr, js_string(c->args, "address"));
	freeifaddrs(all);
	js_bool(c->result, "assigned", found);
	return 0;
}

/* A host that does not answer may have moved to the address already. */
static int check_assigned(struct vm_call *c)
{
	const char *host = js_string(c->args, "host"), *address = js_string(c->args, "address");
	json_auto_t *reply = NULL;

	if (!address_family(address))
		return 0;
	if (peer_ask(host, "peer.has-address", json_pack("{s:s}", "address", address), &reply, NULL) ||
	    js_flag(reply, "assigned"))
		return 0;
	return err_set(c->err, ERR_INVALID,
		       "host %s does not have the address %s; give it to one of its interfaces first", host, address);
}

/* Needs no quorum, because a host whose address has changed may be what is missing for one. */
static int op_address(struct vm_call *c)
{
	json_auto_t *member = NULL, *config = NULL;
	int r = member_require(false, &member, c->err);

	if (!r)
		r = check_assigned(c);
	if (r)
		return r;
	if (!js_flag(c->args, "check"))
		return config_edit(c, false, change_address);
	config = json_deep_copy(json_object_get(member, "config"));
	return change_address(c, config);
}

#define HOST_OPTIONS                                                                     \
	{ "address", VM_ARG_TEXT, 0, "IP",                                               \
	  "this host's address for cluster traffic (default: its only IPv4 address)" },  \
		{ "second_address", VM_ARG_TEXT, 0, "IP",                                \
		  "its address on a second network, which is used if the first fails" }, \
		{ "host_name", VM_ARG_TEXT, 0, "NAME", "this host's name in the cluster (default: its hostname)" }

static const struct vm_op operations[] = {
	{ .name = "cluster.create",
	  .summary = "create a cluster whose state is on DATASTORE",
	  .args = VM_ARGS({ "dir", VM_ARG_DIRECTORY, VM_ARG_MAIN | VM_ARG_WRITTEN, "DATASTORE", NULL }, HOST_OPTIONS,
			  { "name", VM_ARG_TEXT, 0, "NAME", "the cluster's name (default: cluster)" },
			  CLUSTER_HA_DEFAULT_OPTION,
			  { "cpu_model", VM_ARG_TEXT, 0, "MODEL",
			    "QEMU CPU model that all hosts support (default: the newest that this host supports)" }),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_create },
	{ .name = "cluster.adopt",
	  .summary = "take over the cluster on DATASTORE after the loss of all its hosts",
	  .args = VM_ARGS({ "dir", VM_ARG_DIRECTORY, VM_ARG_MAIN | VM_ARG_WRITTEN, "DATASTORE", NULL }, HOST_OPTIONS),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_adopt },
	{ .name = "cluster.token",
	  .summary = "print a token with which one host can join",
	  .args = VM_ARGS({ "expires", VM_ARG_NUMBER, 0, "SECONDS", "lifetime (default: 900)" }),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .secret = "token",
	  .output = "=token",
	  .run = op_token },
	{ .name = "cluster.join",
	  .summary = "join a cluster; - reads the token from the standard input",
	  .args = VM_ARGS({ "token", VM_ARG_TEXT, VM_ARG_MAIN | VM_ARG_SECRET, "TOKEN", NULL }, HOST_OPTIONS),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_join },
	{ .name = "cluster.leave",
	  .summary = "take this host out of its cluster",
	  .args = VM_ARGS({ "force", VM_ARG_FLAG, 0, NULL,
			    "only forget the cluster on this host, for example if its datastore is lost" }),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_leave },
	{ .name = "cluster.remove",
	  .summary = "remove a failed host from the cluster",
	  .args = VM_ARGS({ "host", VM_ARG_TEXT, VM_ARG_MAIN, "HOST", NULL },
			  { "force", VM_ARG_FLAG, 0, NULL, "remove it even if DRS rules name it" }),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_remove },
	{ .name = "cluster.address",
	  .summary = "change the address at which the other hosts reach a host",
	  .args = VM_ARGS(
		  { "host", VM_ARG_TEXT, VM_ARG_MAIN, "HOST", NULL },
		  { "address", VM_ARG_TEXT, VM_ARG_MAIN, "IP", NULL },
		  { "second", VM_ARG_FLAG, 0, NULL, "set its address on the second network; none removes that" },
		  { "migration", VM_ARG_FLAG, 0, NULL,
		    "set the address at which it receives migrations; none removes that" },
		  VM_ARG("check", VM_ARG_FLAG, VM_ARG_CHECK)),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_address },
	{ .name = "peer.has-address",
	  .args = VM_ARGS(VM_ARG("address", VM_ARG_TEXT, VM_ARG_REQUIRED)),
	  .run = op_has_address },
};
VM_REGISTER(operations)
