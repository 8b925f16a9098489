// SPDX-License-Identifier: LGPL-2.1-or-later
// Types characters into a guest by pressing the keys that have them in the guest's layout.

/** The keys of the four rows, by their position on a US keyboard. */
const CODES = [
  "Backquote",
  ...[..."1234567890"].map((digit) => `Digit${digit}`),
  "Minus",
  "Equal",
  ...[..."QWERTYUIOP"].map((letter) => `Key${letter}`),
  "BracketLeft",
  "BracketRight",
  ...[..."ASDFGHJKL"].map((letter) => `Key${letter}`),
  "Semicolon",
  "Quote",
  "Backslash",
  "IntlBackslash",
  ...[..."ZXCVBNM"].map((letter) => `Key${letter}`),
  "Comma",
  "Period",
  "Slash",
];

interface Layout {
  title: string;
  /** The character of each of CODES: plain, with Shift, and with AltGr.  A space stands for none. */
  levels: string[];
  /** The characters whose keys are dead keys, with their combining marks. */
  dead?: Record<string, string>;
}

export const layouts: Record<string, Layout> = {
  us: {
    title: "English (US)",
    levels: ["`1234567890-=qwertyuiop[]asdfghjkl;'\\ zxcvbnm,./", '~!@#$%^&*()_+QWERTYUIOP{}ASDFGHJKL:"| ZXCVBNM<>?'],
  },
  gb: {
    title: "English (UK)",
    levels: [
      "`1234567890-=qwertyuiop[]asdfghjkl;'#\\zxcvbnm,./",
      '¬!"£$%^&*()_+QWERTYUIOP{}ASDFGHJKL:@~|ZXCVBNM<>?',
      "    €",
    ],
  },
  de: {
    title: "German",
    levels: [
      "^1234567890ß´qwertzuiopü+asdfghjklöä#<yxcvbnm,.-",
      "°!\"§$%&/()=?`QWERTZUIOPÜ*ASDFGHJKLÖÄ'>YXCVBNM;:_",
      "  ²³   {[]}\\ @ €        ~            |      µ",
    ],
    dead: { "^": "\u0302", "´": "\u0301", "`": "\u0300" },
  },
  fr: {
    title: "French",
    levels: [
      "²&é\"'(-è_çà)=azertyuiop^$qsdfghjklmù*<wxcvbn,;:!",
      " 1234567890°+AZERTYUIOP¨£QSDFGHJKLM%µ>WXCVBN?./§",
      "  ~#{[|`\\^@]}  €",
    ],
    dead: { "^": "\u0302", "¨": "\u0308" },
  },
  es: {
    title: "Spanish",
    levels: [
      "º1234567890'¡qwertyuiop`+asdfghjklñ´ç<zxcvbnm,.-",
      'ª!"·$%&/()=?¿QWERTYUIOP^*ASDFGHJKLÑ¨Ç>ZXCVBNM;:_',
      "\\|@#~ ¬        €       []          {}",
    ],
    dead: { "`": "\u0300", "^": "\u0302", "´": "\u0301", "¨": "\u0308" },
  },
};

/** A key, and the modifier that is held for it. */
export type Stroke = [code: string, modifier?: string];
const SPECIAL: Record<string, string> = { " ": "Space", "\n": "Enter", "\t": "Tab" };

function strokeOf({ levels }: Layout, character: string): Stroke | undefined {
  if (SPECIAL[character]) return [SPECIAL[character]];
  const level = levels.findIndex((characters) => characters.includes(character));
  return level < 0 ? undefined : [CODES[levels[level].indexOf(character)], [undefined, "ShiftLeft", "AltRight"][level]];
}

/** Fails before anything is typed if the layout lacks a character. */
export function strokesOf(layout: Layout, text: string): Stroke[] {
  return [...text.replaceAll("\r\n", "\n").normalize()].flatMap((character) => {
    const direct = strokeOf(layout, character);
    if (direct) return layout.dead?.[character] ? [direct, ["Space"] as Stroke] : [direct];
    const [base, mark] = character.normalize("NFD");
    const accent = Object.keys(layout.dead ?? {}).find((key) => layout.dead![key] === mark);
    if (accent && strokeOf(layout, base)) return [strokeOf(layout, accent)!, strokeOf(layout, base)!];
    throw new Error(`The layout ${layout.title} has no key for “${character}”. Choose the layout that the guest uses.`);
  });
}
