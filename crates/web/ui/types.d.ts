// The types of the API come from openapi.json: tests/web/lint generates `#api`.

type Paths = import("#api").paths;
type Schemas = import("#api").components["schemas"];

/** The paths that take a method. */
type PathOf<M extends string> = {
  [P in keyof Paths]: Paths[P] extends Record<M, object> ? P : never;
}[keyof Paths];

/** What a method answers at a path. */
type AnswerOf<M extends string, P extends keyof Paths> =
  Paths[P] extends Record<M, { responses: { 200: { content: { "application/json": infer T } } } }>
    ? T
    : null;

/** The parameters of a request. Those without a value are left out. */
type Values = Record<string, unknown>;
type Children = import("preact").ComponentChildren;
type Tone = "good" | "warning" | "bad" | "plain";
/** A time in milliseconds, and a value. */
type Point = [number, number];

/** The state of a query. Its data stays while it is asked again, and if that fails. */
interface Loaded<T> {
  data?: T;
  error?: Error;
  notes: string[];
  /** When the data arrived. */
  at: number;
  /** Whether the latest request failed or is overdue. */
  isStale: boolean;
  reload(): void;
}

interface Column<T> {
  title: string;
  cell(row: T): Children;
  /** Classes of its cells, such as `number`, `mono`, `grow` or `wide` (hidden on a phone). */
  kind?: string;
  /** Explains a title that is not obvious. */
  help?: string;
  /** Makes the column sortable. */
  sortBy?(row: T): number | string;
  /** Whether the table is sorted by this column at first. */
  isFirstSort?: boolean;
}
