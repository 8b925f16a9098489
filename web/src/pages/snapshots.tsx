// SPDX-License-Identifier: LGPL-2.1-or-later
import { run, useQuery } from "../api";
import { ask, Check, confirmRun, Items, saveChanges, Text } from "../dialog";
import { time } from "../format";
import { isRunning, nameOf, refOf, type VmProps } from "../inventory";
import { Action, Card, Loaded, State } from "../widgets";

interface Snapshot {
  id: number;
  parent?: number;
  name: string;
  description: string;
  created_us: number;
  current: boolean;
  deleting?: boolean;
  memory: boolean;
  consistency?: string;
}

function Branch({ vm, all, parent }: { vm: string; all: Snapshot[]; parent?: number }) {
  const revert = ({ id, name, memory }: Snapshot) => {
    const power = memory ? "" : " The snapshot has no memory, so the VM is off afterwards.";
    confirmRun("Revert", `to ${name}`, `The current state of the VM is lost.${power}`, "snapshot.revert", { vm, id });
  };
  const remove = ({ id, name }: Snapshot) =>
    confirmRun("Delete", name, "You can no longer revert to this snapshot.", "snapshot.delete", { vm, id });
  const edit = ({ id, name, description }: Snapshot) =>
    ask({
      title: `Edit ${name}`,
      button: "Save",
      body: (
        <>
          <Text label="Name" name="name" value={name} />
          <Text label="Description" name="description" value={description} optional />
        </>
      ),
      submit: saveChanges("snapshot.rename", { vm, id }, (values) => values),
    });
  return (
    <ul class="snapshots">
      {all
        .filter((s) => s.parent === parent)
        .map((s) => (
          <li key={s.id}>
            <div class="heading">
              <div>
                <b>{s.name}</b> {s.current && <State value="current" />}
                <br />
                <small>
                  {[
                    time(s.created_us / 1e6),
                    s.deleting && "being deleted",
                    s.memory ? "with memory" : s.consistency !== "unknown" && s.consistency,
                    s.description,
                  ]
                    .filter(Boolean)
                    .join(" · ")}
                </small>
              </div>
              <div class="actions">
                <Action needs="snapshot.rename" run={() => edit(s)}>
                  Edit
                </Action>
                <Action needs="snapshot.revert" run={() => revert(s)}>
                  Revert
                </Action>
                <Action kind="danger" needs="snapshot.delete" run={() => remove(s)}>
                  Delete
                </Action>
              </div>
            </div>
            <Branch vm={vm} all={all} parent={s.id} />
          </li>
        ))}
    </ul>
  );
}

export function Snapshots(props: VmProps) {
  const vm = refOf(props.vm);
  const query = useQuery<{ snapshots: Snapshot[]; needs_consolidation: boolean }>("snapshot.list", {
    vm,
    partial: true,
  });
  const take = () =>
    ask({
      title: "Take a snapshot",
      button: "Take snapshot",
      body: (
        <>
          <Text label="Name" name="name" />
          <Text label="Description" name="description" optional />
          {isRunning(props.vm) && <Check label="Include memory" name="memory" />}
          {isRunning(props.vm) && <Check label="Fail unless the guest is quiesced" name="require_quiesce" />}
        </>
      ),
      submit: ({ memory, require_quiesce, ...values }) =>
        run("snapshot.create", { vm, ...values, memory: !!memory, ...(require_quiesce && { require_quiesce: true }) }),
    });
  const removeAll = () =>
    confirmRun(
      "Delete",
      `all snapshots of ${nameOf(props.vm)}`,
      <>
        <Items label="Snapshots" items={query.data!.snapshots.map(({ name }) => name)} />
        <p>The VM keeps its current state.</p>
      </>,
      "snapshot.delete-all",
      { vm, only: query.data!.snapshots.map(({ id }) => String(id)) },
    );
  return (
    <Card
      title="Snapshot tree"
      actions={
        <>
          {query.data?.needs_consolidation && (
            <Action needs="snapshot.consolidate" run={() => run("snapshot.consolidate", { vm })}>
              Consolidate
            </Action>
          )}
          <Action
            kind="danger"
            needs="snapshot.delete-all"
            disabled={!query.data?.snapshots.length && "The VM has no snapshots"}
            run={removeAll}
          >
            Delete all
          </Action>
          <Action kind="primary" needs="snapshot.create" run={take}>
            Take snapshot
          </Action>
        </>
      }
    >
      <Loaded query={query}>
        {({ snapshots }) =>
          snapshots.length ? <Branch vm={vm} all={snapshots} /> : <p class="empty">This VM has no snapshots.</p>
        }
      </Loaded>
    </Card>
  );
}
