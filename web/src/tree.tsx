// SPDX-License-Identifier: LGPL-2.1-or-later
// Draws nodes as a tree.  Headless Tree handles the keys and the selection.  Only the visible rows exist.
import {
  buildProxiedInstance,
  createTree,
  type FeatureImplementation,
  hotkeysCoreFeature,
  type ItemInstance,
  selectionFeature,
  syncDataLoaderFeature,
} from "@headless-tree/core";
import type { ComponentChildren as Children } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { openContextMenu } from "./context-menu";
import { Icon } from "./icons";
import { type Node, type Nodes, ROOT } from "./nodes";

const ROW_PX = 28;
const INDENT_PX = 14;
const SPARE_ROWS = 10;
const EXPANSION_KEY = "tree-expansion";

interface TreeProps {
  nodes: Nodes;
  /** The address of the page that is shown. */
  current: string;
  menu: (selected: Node[]) => Children;
  /** Returns what dropping these on the target does, if anything. */
  drop: (dragged: Node[], target: Node) => (() => void) | undefined;
}

/** A click opens an object's page.  Only its arrow expands it. */
const clickFeature: FeatureImplementation<Node> = {
  itemInstance: { getProps: ({ item, prev }) => ({ ...prev?.(), onClick: () => item.setFocused() }) },
};

/** What the user has expanded or collapsed, by ID. */
const expansion: Record<string, boolean> = JSON.parse(localStorage.getItem(EXPANSION_KEY) ?? "{}");
const isExpanded = (id: string, { kind, children }: Node): boolean =>
  children.length > 0 && (expansion[id] ?? (kind !== "datastore" && kind !== "network"));

function useTree(nodes: Nodes, scrollTo: (index: number) => void) {
  const [, redraw] = useState({});
  const latest = useRef(nodes);
  const tree = useMemo(() => {
    const created = createTree<Node>({
      rootItemId: ROOT,
      instanceBuilder: buildProxiedInstance,
      features: [syncDataLoaderFeature, clickFeature, selectionFeature, hotkeysCoreFeature],
      dataLoader: { getItem: (id) => latest.current.get(id)!, getChildren: (id) => latest.current.get(id)!.children },
      getItemName: (item) => [item.getItemData().label, item.getItemData().state].filter(Boolean).join(": "),
      isItemFolder: (item) => item.getItemData().children.length > 0,
      scrollToItem: (item) => scrollTo(item.getItemMeta().index),
      setState: () => redraw({}),
      setExpandedItems(ids) {
        for (const [id, node] of latest.current) {
          const expanded = node.children.length > 0 && (ids as string[]).includes(id);
          if (id !== ROOT && expanded !== isExpanded(id, node)) expansion[id] = expanded;
        }
        localStorage.setItem(EXPANSION_KEY, JSON.stringify(expansion));
      },
    });
    created.setMounted(true);
    return created;
  }, []);
  useMemo(() => {
    const state = tree.getState();
    latest.current = nodes;
    state.expandedItems = [...nodes].filter(([id, node]) => isExpanded(id, node)).map(([id]) => id);
    state.selectedItems = state.selectedItems.filter((id) => nodes.has(id));
    tree.scheduleRebuildTree();
  }, [nodes]);
  const items = tree.getItems();
  const state = tree.getState();
  const isVisible = (id: string) => tree.getItemInstance(id).getItemMeta().index >= 0;
  // The focused row is the tree's tab stop, so it has to be one that exists.
  if (state.focusedItem !== null && !isVisible(state.focusedItem)) state.focusedItem = null;
  // No action reaches a row in a collapsed folder.
  if (!state.selectedItems.every(isVisible)) state.selectedItems = state.selectedItems.filter(isVisible);
  return { tree, items };
}

export function Tree({ nodes, current, menu, drop }: TreeProps) {
  const scroller = useRef<HTMLDivElement>(null);
  const [dragged, setDragged] = useState<Node[]>([]);
  const [top, setTop] = useState(0);
  function scrollTo(index: number): void {
    const { scrollTop, clientHeight } = scroller.current!;
    scroller.current!.scrollTop = Math.min(Math.max(scrollTop, (index + 1) * ROW_PX - clientHeight), index * ROW_PX);
  }
  const { tree, items } = useTree(nodes, scrollTo);
  const isOpen = ({ href }: Node) => current === href || current.startsWith(`${href}/`);
  const opened = items.filter((item) => isOpen(item.getItemData()));

  // However an object's page was opened, the object becomes the selection.
  useLayoutEffect(() => {
    if (opened.some((item) => item.isSelected()) && tree.getSelectedItems().length === 1) return;
    tree.setSelectedItems(opened.slice(0, 1).map((item) => item.getId()));
    if (opened.length) scrollTo(opened[0].getItemMeta().index);
  }, [opened[0]?.getItemData().href]);

  /** The selection if the row is part of it, and otherwise the row alone. */
  const targets = (item: ItemInstance<Node>): Node[] =>
    (item.isSelected() ? tree.getSelectedItems() : [item]).map((selected) => selected.getItemData());

  function row(item: ItemInstance<Node>) {
    const node = item.getItemData();
    const { index, level } = item.getItemMeta();
    const props = item.getProps();
    function click(event: MouseEvent): void {
      const onArrow = (event.target as Element).matches(".arrow") && item.isFolder();
      if (onArrow || event.shiftKey || event.ctrlKey || event.metaKey) event.preventDefault();
      if (!onArrow) props.onClick(event);
      else if (item.isExpanded()) item.collapse();
      else item.expand();
    }
    function dropped(event: DragEvent): void {
      event.preventDefault();
      drop(dragged, node)?.();
    }
    return (
      <a
        {...props}
        key={item.getId()}
        href={node.href}
        title={item.getItemName()}
        aria-current={isOpen(node) && "page"}
        style={{ top: `${index * ROW_PX}px`, height: `${ROW_PX}px`, paddingLeft: `${level * INDENT_PX}px` }}
        onClick={click}
        onContextMenu={(event) => openContextMenu(event, menu(targets(item)))}
        onDragStart={() => setDragged(targets(item))}
        onDragEnd={() => setDragged([])}
        onDragOver={(event) => drop(dragged, node) && event.preventDefault()}
        onDrop={dropped}
      >
        <span class="arrow" />
        <Icon name={node.kind} />
        <span class="label">{node.label}</span>
        {node.state && <span data-state={node.state} />}
      </a>
    );
  }

  const count = Math.ceil(innerHeight / ROW_PX) + 2 * SPARE_ROWS;
  const first = Math.max(0, Math.min(Math.floor(top / ROW_PX) - SPARE_ROWS, items.length - count));
  const focused = items.length ? tree.getFocusedItem().getItemMeta().index : 0;
  const shown = items.filter((_item, index) => index === focused || (index >= first && index < first + count));
  return (
    <div class="tree" ref={scroller} onScroll={(event) => setTop(event.currentTarget.scrollTop)}>
      {items.length ? (
        <div
          {...tree.getContainerProps("Objects")}
          aria-multiselectable
          style={{ height: `${items.length * ROW_PX}px` }}
        >
          {shown.map(row)}
        </div>
      ) : (
        <p class="empty">Nothing found.</p>
      )}
    </div>
  );
}
