/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The division of a resource among pools: cases with a known answer, and generated trees. */
#include "tests/lib/rnd.h"
#include "tests/lib/suite.h"
#include "vmops/pools/division.h"

#define MAX_NODES 80u
#define MAX_HOSTS 4u
#define SEEDS 300u
#define CPU 1000.0
#define IDLE 10.0
#define SLACK 0.01

static struct division_node node[MAX_NODES];
static double capacity[MAX_HOSTS];
static struct division d;

static void begin(size_t hosts, double each)
{
	d = (struct division){ node, capacity, 1, hosts, 20 };
	node[0] = (struct division_node){ .host = DIVISION_POOL, .limit = INFINITY };
	for (size_t h = 0; h < hosts; h++)
		capacity[h] = each;
}

static size_t add_pool(size_t parent, double shares)
{
	node[d.n_nodes] = (struct division_node){
		.parent = parent, .host = DIVISION_POOL, .shares = shares, .limit = INFINITY, .expandable = true
	};
	return d.n_nodes++;
}

/* Returns the last one. */
static size_t add_vms(size_t pool, int host, size_t n, double demand)
{
	while (n--)
		node[d.n_nodes++] = (struct division_node){ .parent = pool,
							    .host = host,
							    .shares = 1000,
							    .limit = INFINITY,
							    .size = 2 * CPU,
							    .demand = demand };
	return d.n_nodes - 1;
}

static bool is_below(size_t i, size_t pool)
{
	while (i > pool)
		i = node[i].parent;
	return i == pool;
}

static double wanted(size_t i)
{
	return division_min(node[i].demand, division_min(node[i].cap, node[i].limit));
}

/* What the kernel gives, knowing only the weights and caps of each host's VMs. */
static double scheduled(size_t vm)
{
	double left = capacity[node[vm].host], weights = 0;
	bool served[MAX_NODES] = { false };

	for (size_t i = 0; i < d.n_nodes; i++)
		weights += node[i].host == node[vm].host ? node[i].weight : 0;
	for (size_t round = 0; round < d.n_nodes; round++) {
		for (size_t i = 0; i < d.n_nodes; i++) {
			if (node[i].host != node[vm].host || served[i] || wanted(i) > left * node[i].weight / weights)
				continue;
			if (i == vm)
				return wanted(i);
			served[i] = true;
			left -= wanted(i);
			weights -= node[i].weight;
		}
	}
	return left * node[vm].weight / weights;
}

static double sum_below(size_t pool, double (*value)(size_t vm))
{
	double sum = 0;

	for (size_t i = pool; i < d.n_nodes; i++)
		sum += node[i].host != DIVISION_POOL && is_below(i, pool) ? value(i) : 0;
	return sum;
}

static void expect(size_t i, double amount)
{
	ck_assert_double_eq_tol(sum_below(i, scheduled), amount, amount * 0.02 + SLACK);
}

START_TEST(shares_hold_whatever_the_numbers_of_vms)
{
	size_t a, b;

	begin(1, 3 * CPU);
	a = add_pool(0, 8000);
	b = add_pool(0, 4000);
	add_vms(a, 0, 1 + _i % 4, 2 * CPU);
	add_vms(b, 0, 1 + 3 * (size_t)(_i / 4), 2 * CPU);
	ck_assert_int_eq(division_compute(&d), 0);
	expect(a, 2 * CPU);
	expect(b, CPU);
}
END_TEST

START_TEST(idle_vms_leave_their_part_to_their_siblings)
{
	size_t a, b, idle;

	begin(1, 3 * CPU);
	a = add_pool(0, 4000);
	b = add_pool(0, 4000);
	add_vms(a, 0, 1, 2 * CPU);
	idle = add_vms(a, 0, 20, IDLE);
	add_vms(b, 0, 3, 2 * CPU);
	ck_assert_int_eq(division_compute(&d), 0);
	expect(a, 1.5 * CPU);
	ck_assert_double_ge(node[idle].weight, node[idle - 20].weight * 0.99);
}
END_TEST

/* The first pool has one host to itself, and must give way on the other. */
START_TEST(shares_hold_across_hosts)
{
	size_t a, b;

	begin(2, 1.5 * CPU);
	a = add_pool(0, 8000);
	b = add_pool(0, 4000);
	add_vms(a, 0, 1 + _i % 3, 2 * CPU);
	add_vms(a, 1, 1 + _i / 3 % 3, 2 * CPU);
	add_vms(b, 1, 1 + (size_t)(_i / 9), 2 * CPU);
	ck_assert_int_eq(division_compute(&d), 0);
	expect(a, 2 * CPU);
	expect(b, CPU);
}
END_TEST

START_TEST(a_pool_on_another_host_changes_no_ratio)
{
	size_t a, b;

	begin(2, 1.5 * CPU);
	a = add_pool(0, 8000);
	b = add_pool(0, 4000);
	add_vms(a, 0, 1, 2 * CPU);
	add_vms(b, 0, 4, 2 * CPU);
	add_vms(add_pool(0, _i ? 100000 : 100), 1, 2, 2 * CPU);
	ck_assert_int_eq(division_compute(&d), 0);
	expect(a, CPU);
	expect(b, CPU / 2);
}
END_TEST

START_TEST(a_reservation_outweighs_shares)
{
	size_t a, b;

	begin(1, 3 * CPU);
	a = add_pool(0, 100);
	b = add_pool(0, 8000);
	node[a].reservation = 2 * CPU;
	add_vms(a, 0, 2, 2 * CPU);
	add_vms(b, 0, 2, 2 * CPU);
	ck_assert_int_eq(division_compute(&d), 0);
	expect(a, 2 * CPU);
	ck_assert_double_eq_tol(node[b + 1].guaranteed, CPU, SLACK);
}
END_TEST

START_TEST(a_limit_goes_to_the_busy_vms)
{
	size_t a, busy;

	begin(2, 4 * CPU);
	a = add_pool(0, 4000);
	node[a].limit = CPU;
	busy = add_vms(a, 0, 1, 2 * CPU);
	add_vms(a, 1, 3, IDLE);
	ck_assert_int_eq(division_compute(&d), 0);
	ck_assert_double_ge(node[busy].cap, 0.9 * CPU);
	ck_assert_double_gt(node[busy + 1].cap, IDLE);
}
END_TEST

START_TEST(an_expandable_pool_reserves_from_its_parent)
{
	size_t a, b, vm;

	begin(2, 4 * CPU);
	a = add_pool(0, 4000);
	b = add_pool(a, 4000);
	vm = add_vms(b, 0, 1, IDLE);
	node[a].reservation = 1500;
	node[a].expandable = false;
	node[b].reservation = 500;
	node[vm].reservation = 800;
	division_reserve(&d);
	ck_assert_double_eq(node[0].unreserved, 6500);
	ck_assert_double_eq(node[b].unreserved, 700);
	ck_assert_double_eq(node[a].excess + node[b].excess, 0);
	node[b].expandable = false;
	division_reserve(&d);
	ck_assert_double_eq(node[b].excess, 300);
}
END_TEST

static uint64_t below(uint64_t *seed, uint64_t n)
{
	return rnd(seed) % n;
}

static void generate(uint64_t seed, size_t hosts)
{
	const size_t pools = 1 + below(&seed, 12), vms = below(&seed, 50);

	begin(hosts, CPU * (double)(1 + below(&seed, 16)));
	for (size_t i = 0; i < pools; i++) {
		struct division_node *n = &node[add_pool(below(&seed, i + 1), (double)(1 + below(&seed, 8000)))];

		n->limit = below(&seed, 3) ? INFINITY : (double)(500 + below(&seed, 6000));
		n->reservation = below(&seed, 4) ? 0 : (double)below(&seed, 500);
	}
	for (size_t i = 0; i < vms; i++) {
		struct division_node *n = &node[add_vms(below(&seed, pools + 1), (int)below(&seed, hosts), 1, IDLE)];

		n->shares = (double)(1 + below(&seed, 4000));
		n->demand = below(&seed, 3) ? (double)(1 + below(&seed, 2000)) : IDLE;
		n->limit = below(&seed, 8) ? INFINITY : (double)(100 + below(&seed, 1000));
		n->reservation = below(&seed, 8) ? 0 : (double)below(&seed, 100);
	}
	ck_assert_int_eq(division_compute(&d), 0);
}

static double cap_of(size_t vm)
{
	return node[vm].cap;
}

static void check_limits_and_entitlements(void)
{
	for (size_t i = 1; i < d.n_nodes; i++) {
		const bool is_vm = node[i].host != DIVISION_POOL;

		ck_assert(is_vm || sum_below(i, cap_of) <= node[i].limit + SLACK);
		ck_assert(!is_vm || (isfinite(node[i].weight) && node[i].weight > 0));
		expect(i, node[i].entitled);
	}
}

START_TEST(generated_trees_keep_their_limits)
{
	for (uint64_t seed = 1; seed <= SEEDS; seed++) {
		generate(seed, 1 + seed % MAX_HOSTS);
		check_limits_and_entitlements();
	}
}
END_TEST

static double reservation_of(size_t i)
{
	return division_max(node[i].reservation, node[i].reserved);
}

/* No child that wants more has less for each of its shares than a sibling, unless that one has reserved it. */
static void check_fairness(uint64_t seed, size_t i)
{
	const double got = sum_below(i, scheduled);

	if (got > sum_below(i, wanted) * 0.99 - SLACK)
		return;
	for (size_t k = 1; k < d.n_nodes; k++) {
		const double other = node[k].parent == node[i].parent ? sum_below(k, scheduled) : 0;

		ck_assert_msg(other <= reservation_of(k) * 1.02 + 1 ||
				      other / node[k].shares <= got / node[i].shares * 1.03 + SLACK,
			      "seed %llu: node %zu has %f, and node %zu has %f", (unsigned long long)seed, i, got, k,
			      other);
	}
}

START_TEST(generated_trees_are_fair_on_one_host)
{
	for (uint64_t seed = 1; seed <= SEEDS; seed++) {
		generate(seed, 1);
		division_reserve(&d);
		for (size_t i = 1; i < d.n_nodes; i++)
			check_fairness(seed, i);
	}
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("division");
	TCase *tests = tcase_create("pools");

	tcase_set_timeout(tests, 120);
	tcase_add_loop_test(tests, shares_hold_whatever_the_numbers_of_vms, 0, 16);
	tcase_add_test(tests, idle_vms_leave_their_part_to_their_siblings);
	tcase_add_loop_test(tests, shares_hold_across_hosts, 0, 27);
	tcase_add_loop_test(tests, a_pool_on_another_host_changes_no_ratio, 0, 2);
	tcase_add_test(tests, a_reservation_outweighs_shares);
	tcase_add_test(tests, a_limit_goes_to_the_busy_vms);
	tcase_add_test(tests, an_expandable_pool_reserves_from_its_parent);
	tcase_add_test(tests, generated_trees_keep_their_limits);
	tcase_add_test(tests, generated_trees_are_fair_on_one_host);
	suite_add_tcase(suite, tests);
	return suite_run(suite);
}
