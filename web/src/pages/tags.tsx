// SPDX-License-Identifier: LGPL-2.1-or-later
// Tags, their categories, and custom attributes.
import { call, run, useQuery } from "../api";
import { ask, Choice, confirmRun, Items, saveChanges, Text, type Values } from "../dialog";
import { count, link, listOf } from "../format";
import { describeVms, nameOf, refOf, type Vm, type VmDetails } from "../inventory";
import { Table } from "../table";
import { Action, Card, Facts, Heading, Loaded } from "../widgets";

/** A tag, a category or an attribute.  The name of a tag is CATEGORY/TAG. */
interface Label {
  name: string;
  description?: string;
  cardinality?: string;
  vms: string[];
}

const CARDINALITIES: [string, string][] = [
  ["single", "One"],
  ["multiple", "Several"],
];

export async function assignTag(vms: Vm[]): Promise<void> {
  const { tags } = await call<{ tags: Label[] }>("tag.list");
  if (!tags.length) throw new Error("There are no tags yet. Add one on the Tags page.");
  ask({
    title: `Assign a tag to ${describeVms(vms)}`,
    button: "Assign",
    body: <Choice label="Tag" name="name" options={tags.map((tag) => tag.name)} />,
    submit: ({ name }) => run("tag.attach", { name, vms: vms.map(refOf) }),
  });
}

export function VmLabels({ vm }: { vm: VmDetails }) {
  const attributes = useQuery<{ attributes: Label[] }>("attribute.list").data?.attributes ?? [];
  const target = { vms: [refOf(vm)] };
  const detach = (name: string) =>
    confirmRun(
      "Remove",
      `${name} from ${nameOf(vm)}`,
      "Backup jobs no longer select the VM by this tag.",
      "tag.detach",
      {
        name,
        ...target,
      },
    );
  async function save(values: Values): Promise<void> {
    for (const { name } of attributes)
      if (values[name] !== (vm.attributes?.[name] ?? ""))
        await run("attribute.set", { name, value: values[name], ...target });
  }
  const edit = () =>
    ask({
      title: `Custom attributes: ${nameOf(vm)}`,
      button: "Save",
      body: attributes.map(({ name }) => <Text label={name} name={name} value={vm.attributes?.[name]} optional />),
      submit: save,
    });
  return (
    <>
      <Card
        title="Tags"
        actions={
          <Action needs="tag.attach" run={() => assignTag([vm])}>
            Assign tag
          </Action>
        }
      >
        <Table
          rows={(vm.tags ?? []).map((name) => ({ name }))}
          empty="The VM has no tags."
          columns={{ Tag: ({ name }) => name }}
          actions={({ name }) => (
            <Action needs="tag.detach" run={() => detach(name)}>
              Remove
            </Action>
          )}
        />
      </Card>
      {attributes.length > 0 && (
        <Card
          title="Custom attributes"
          actions={
            <Action needs="attribute.set" run={edit}>
              Edit
            </Action>
          }
        >
          <Facts of={Object.fromEntries(attributes.map(({ name }) => [name, vm.attributes?.[name] || "Not set"]))} />
        </Card>
      )}
    </>
  );
}

function LabelActions({ label, edit, remove, loss }: { label: Label; edit: () => void; remove: string; loss: string }) {
  const { name, vms } = label;
  const consequence = vms.length ? (
    <Items label={`${loss} ${count(vms.length, "VM")}`} items={vms} />
  ) : (
    "No VM uses it."
  );
  return (
    <>
      <Action run={edit}>Edit</Action>
      <Action kind="danger" run={() => confirmRun("Remove", name, consequence, remove, { name })}>
        Remove
      </Action>
    </>
  );
}

/** A new name is the argument "to". */
function saveLabel(operation: string, label: Label, argsOf: (values: Values) => Values) {
  return saveChanges(operation, { name: label.name }, (values) => {
    const { name, ...others } = argsOf(values);
    return { ...others, to: name };
  });
}

const tagOf = ({ category, name, description }: Values): Values => ({ name: `${category}/${name}`, description });

function editCategory(category?: Label): void {
  ask({
    title: category ? `Edit ${category.name}` : "Add a category",
    button: "Save",
    body: (
      <>
        <div class="fields">
          <Text label="Name" name="name" value={category?.name} hint="environment" />
          <Choice label="Tags for each VM" name="cardinality" options={CARDINALITIES} value={category?.cardinality} />
        </div>
        <Text label="Description" name="description" value={category?.description} optional />
      </>
    ),
    submit: category
      ? saveLabel("tag.category.set", category, (values) => values)
      : (values) => run("tag.category.add", values),
  });
}

function editTag(categories: Label[], tag?: Label): void {
  const own = categories.find(({ name }) => tag?.name.startsWith(`${name}/`));
  ask({
    title: tag ? `Edit ${tag.name}` : "Add a tag",
    button: "Save",
    body: (
      <>
        <div class="fields">
          <Choice label="Category" name="category" options={(own ? [own] : categories).map(({ name }) => name)} />
          <Text label="Name" name="name" value={own && tag?.name.slice(own.name.length + 1)} hint="production" />
        </div>
        <Text label="Description" name="description" value={tag?.description} optional />
      </>
    ),
    submit: tag ? saveLabel("tag.set", tag, tagOf) : (values) => run("tag.add", tagOf(values)),
  });
}

function editAttribute(attribute?: Label): void {
  ask({
    title: attribute ? `Rename ${attribute.name}` : "Add a custom attribute",
    button: "Save",
    body: <Text label="Name" name="name" value={attribute?.name} hint="owner" />,
    submit: ({ name }) =>
      attribute ? run("attribute.rename", { name: attribute.name, to: name }) : run("attribute.add", { name }),
  });
}

export function TagsPage() {
  const categories = useQuery<{ categories: Label[] }>("tag.category.list");
  const tags = useQuery<{ tags: Label[] }>("tag.list");
  const attributes = useQuery<{ attributes: Label[] }>("attribute.list");
  const known = categories.data?.categories ?? [];
  const addTag = (
    <Action disabled={!known.length && "Add a category first"} run={() => editTag(known)}>
      Add tag
    </Action>
  );
  return (
    <>
      <Heading title="Tags and custom attributes" />
      <Card title="Categories" actions={<Action run={() => editCategory()}>Add category</Action>}>
        <Loaded query={categories}>
          {(data) => (
            <Table
              rows={data.categories}
              empty="No categories. Each tag belongs to one."
              columns={{
                Category: (c) => c.name,
                "Tags for each VM": (c) => CARDINALITIES.find(([value]) => value === c.cardinality)?.[1],
                Description: (c) => c.description,
              }}
              actions={(c) => (
                <LabelActions
                  label={c}
                  edit={() => editCategory(c)}
                  remove="tag.category.remove"
                  loss="Its tags are removed too, also from"
                />
              )}
            />
          )}
        </Loaded>
      </Card>
      <Card title="Tags" actions={addTag}>
        <Loaded query={tags}>
          {(data) => (
            <Table
              rows={data.tags}
              empty="No tags. Backup jobs can select VMs by their tags."
              columns={{
                Tag: (t) => t.name,
                Description: (t) => t.description,
                VMs: (t) => t.vms.length > 0 && <a href={link("vms", "", t.name)}>{listOf(t.vms)}</a>,
              }}
              actions={(t) => (
                <LabelActions label={t} edit={() => editTag(known, t)} remove="tag.remove" loss="It is removed from" />
              )}
            />
          )}
        </Loaded>
      </Card>
      <Card title="Custom attributes" actions={<Action run={() => editAttribute()}>Add attribute</Action>}>
        <Loaded query={attributes}>
          {(data) => (
            <Table
              rows={data.attributes}
              empty="No custom attributes."
              columns={{ Attribute: (a) => a.name, "VMs with a value": (a) => listOf(a.vms) }}
              actions={(a) => (
                <LabelActions
                  label={a}
                  edit={() => editAttribute(a)}
                  remove="attribute.remove"
                  loss="Its value is deleted from"
                />
              )}
            />
          )}
        </Loaded>
      </Card>
    </>
  );
}
