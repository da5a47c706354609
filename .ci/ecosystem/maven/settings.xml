<!-- Debezium's POM names a repository of its own. Maven Central has all that the stage needs, so Maven asks no other. -->
<settings>
  <mirrors>
    <mirror>
      <id>none</id>
      <mirrorOf>*,!central</mirrorOf>
      <url>file:///nonexistent</url>
    </mirror>
  </mirrors>
</settings>
